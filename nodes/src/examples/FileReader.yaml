# Reads a binary file of at most 1 MiB.
#
#   $ printf '\001\002\003' > firmware.bin
format: "2.0"
nodes:
  read:
    type: FileReader
    config:
      file_path: firmware.bin
      max_bytes: 1048576

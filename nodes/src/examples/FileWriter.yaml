# Copies a binary file.
#
#   $ printf '\001\002\003' > firmware.bin
format: "2.0"
nodes:
  read:
    type: FileReader
    config: { file_path: firmware.bin }
  write:
    type: FileWriter
    from: read
    config:
      file_path: firmware.bak

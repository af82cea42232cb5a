# Copies a binary file.
#
#   $ printf '\001\002\003' > firmware.bin
format: "1.0"
nodes:
  read:
    type: FileReader
    config: { file_path: firmware.bin }
  write:
    type: FileWriter
    config:
      file_path: firmware.bak
connections:
  - { from: read.data, to: write.data }

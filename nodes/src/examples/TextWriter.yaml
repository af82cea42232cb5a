# Appends a line to a file.
format: "2.0"
nodes:
  note:
    type: TextWriter
    config:
      file_path: shift.log
      text: "filter changed\n"
      append: true

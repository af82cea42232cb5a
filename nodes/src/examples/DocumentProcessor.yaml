# Reads a Markdown file and lists its headings.
#
#   $ printf '# Pump\n\n## Maintenance\n\nChange the filter monthly.\n' > manual.md
format: "2.0"
nodes:
  read:
    type: DocumentProcessor
    config:
      file_path: manual.md

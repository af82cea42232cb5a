# Deletes a file, and says whether it was there.
#
#   $ touch old.log
format: "2.0"
nodes:
  delete:
    type: DeleteFile
    config: { file: old.log }

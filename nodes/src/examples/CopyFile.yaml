# Keeps a copy of a recipe under another name.
#
#   $ echo 180 > recipe.txt
format: "2.0"
nodes:
  copy:
    type: CopyFile
    config: { file: recipe.txt, to: backup/recipe-old.txt }

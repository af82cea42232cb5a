"""Usage: validate.py SCHEMA DOCUMENTS. Prints a JSON list with the error of each document, or null if it is valid."""

import json
import sys
from pathlib import Path

from jsonschema import Draft202012Validator
from jsonschema.exceptions import best_match

schema, documents = (json.loads(Path(name).read_bytes()) for name in sys.argv[1:])
Draft202012Validator.check_schema(schema)
validator = Draft202012Validator(schema)
errors = (best_match(validator.iter_errors(document)) for document in documents)
json.dump([error and f"{error.json_path}: {error.message}" for error in errors], sys.stdout)

# Run these cases:  kailash test
# Fakes replace the nodes that read and write files. The other nodes run their real code.
fakes:
  read:
    data:
      - { room: office, temperature: 22 }
      - { room: office, temperature: 24 }
      - { room: cellar, temperature: 12 }
  write: { file_path: warm.json }
cases:
  - name: averages the warm readings of each room
    expect:
      values:
        sort.sorted_data: [{ room: office, mean: 23, readings: 2 }]
      calls: { write: 1 }

  - name: a lower limit includes the cellar
    inputs: { warm.value: 10 }
    expect:
      values: { sort.sorted_data.0.room: cellar }

  - name: writes nothing if the readings are missing
    failures:
      read: { kind: missing, code: io.not_found }
    expect:
      error: io.not_found
      calls: { write: 0 }

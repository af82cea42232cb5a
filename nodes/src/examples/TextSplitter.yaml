# Splits a text into chunks of at most 40 characters, preferably between sentences.
format: "2.0"
nodes:
  split:
    type: TextSplitter
    config:
      text: Close the valve. Change the filter. Open the valve.
      chunk_size: 40
      chunk_overlap: 0

# Splits a manual into chunks of whole sentences.
format: "2.0"
nodes:
  chunk:
    type: HierarchicalChunker
    config:
      documents: [{ id: pump, title: Pump, content: Close the valve. Change the filter. Open the valve }]
      chunk_size: 20

# Converts two texts to vectors of length 1. Needs an Ollama server with the model.
format: "2.0"
nodes:
  embed:
    type: Embedding
    config:
      base_url: http://127.0.0.1:8000
      model: nomic-embed-text
      operation: embed_batch
      input_texts: [The pump is too hot., The belt has stopped.]

# Asks a model to classify an alarm. Needs an Ollama server with the model.
format: "2.0"
nodes:
  classify:
    type: LLMAgent
    config:
      base_url: http://127.0.0.1:8000
      model: llama3.2
      system_prompt: Answer with one word, urgent or routine.
      prompt: The oven is at 240 degrees and rising.
      generation_config: { temperature: 0 }

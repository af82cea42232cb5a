"""Writes reference.json: the tokens and vectors that Hugging Face's tokenizers and ONNX Runtime compute.

    pip install huggingface_hub numpy onnxruntime 'tokenizers<0.23' && python make_reference.py
"""

import json
from pathlib import Path

import numpy
import onnxruntime
import tokenizers
from huggingface_hub import hf_hub_download

MODEL = "Xenova/all-MiniLM-L6-v2"
# The limit with which sentence-transformers runs this model.
MAX_TOKENS = 256

EMBEDDED = [
    "The pump is leaking oil.",
    "",
    "Crème brûlée à São Paulo, STRAßE, İstanbul and Ångström",
    "传感器温度过高。東京タワーは高い。한국어 문장",
    " ".join(f"Sensor {n} reports vibration." for n in range(80)),
    "Oil drips from the pump.",
    "Shares fell 3.5% on Tuesday; investors weren't amused!",
    "Привет, мир! ΟΔΟΣ مرحبا",
]
TOKENIZED = [
    " \t\r\n ",
    "cafe\u0301 nai\u0308ve \u0301",
    "zero\u200bwidth soft\u00adhyphen nul\0byte form\x0cfeed next\x85line \ufffd\ue000\ufeff",
    "no\u00a0break\u3000wide\u2028line",
    "good\U0001f600 \U0001f468\u200d\U0001f469 snow\u2603man",
    "a" * 100 + " " + "a" * 101,
    "fill the [MASK], not the [mask] or a[SEP]b [UNK] [PAD",
    "x_y $5+3^2 «quoted» — dash… ¿qué? ##ing",
    "ＦＵＬＬ ﬁne ² \uf900 \U00020000 a中b",
    "हिन्दी ภาษาไทย עברית",
    "." * 300,
    "word " * 253 + "unbelievability",
]

tokenizer = tokenizers.Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
tokenizer.no_padding()
tokenizer.enable_truncation(MAX_TOKENS)
session = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))


def case(text):
    tokens = tokenizer.encode(text).ids
    if text not in EMBEDDED:
        return {"text": text, "tokens": tokens}
    ids = numpy.array([tokens])
    inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
    mean = session.run(None, inputs)[0][0].mean(axis=0)
    return {"text": text, "tokens": tokens, "vector": [round(float(x), 5) for x in mean / numpy.linalg.norm(mean)]}


lines = (json.dumps(case(text), separators=(",", ":")) for text in EMBEDDED + TOKENIZED)
Path(__file__).with_name("reference.json").write_text("[\n" + ",\n".join(lines) + "\n]\n")

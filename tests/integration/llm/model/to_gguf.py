"""Converts the llama2.c checkpoint in this folder to GGUF version 3: `to_gguf.py OUTPUT`."""

import struct
import sys
from pathlib import Path

FOLDER = Path(__file__).parent
ALIGNMENT = 32
# The value types of GGUF.
UINT32, INT32, FLOAT32, STRING, ARRAY = 4, 5, 6, 8, 9
# The token types of llama.cpp.
NORMAL, UNKNOWN, CONTROL, BYTE = 1, 2, 3, 6
# The model has no chat format. With this template it continues the text of the messages.
CHAT_TEMPLATE = "{% for message in messages %}{{ message['content'] }}{% endfor %}"


def encode(kind, value):
    if kind == STRING:
        data = value.encode()
        return struct.pack("<Q", len(data)) + data
    if kind == ARRAY:
        kind, items = value
        return struct.pack("<IQ", kind, len(items)) + b"".join(encode(kind, item) for item in items)
    return struct.pack({UINT32: "<I", INT32: "<i", FLOAT32: "<f"}[kind], value)


def padded(data):
    return data + bytes(-len(data) % ALIGNMENT)


def vocabulary(size):
    """Returns the texts, scores and types of the tokens."""
    data, offset, tokens = (FOLDER / "tok512.bin").read_bytes(), 4, []
    for index in range(size):
        score, length = struct.unpack_from("<fi", data, offset)
        text = data[offset + 8 : offset + 8 + length]
        offset += 8 + length
        if index < 3:
            tokens.append((["<unk>", "<s>", "</s>"][index], score, CONTROL if index else UNKNOWN))
        elif index < 259:
            tokens.append((f"<0x{index - 3:02X}>", score, BYTE))
        else:
            tokens.append((text.decode().replace(" ", "\u2581"), score, NORMAL))
    return zip(*tokens)


def main(output):
    with open(FOLDER / "stories260K.bin", "rb") as checkpoint:
        dim, hidden, layers, heads, kv_heads, size, context = struct.unpack("<7i", checkpoint.read(28))
        kv_dim = dim // heads * kv_heads
        # In the order of the checkpoint. A shape starts with the length of a row.
        shapes = [("token_embd", [dim, size])]
        for name, shape in [
            ("attn_norm", [dim]), ("attn_q", [dim, dim]), ("attn_k", [dim, kv_dim]), ("attn_v", [dim, kv_dim]),
            ("attn_output", [dim, dim]), ("ffn_norm", [dim]), ("ffn_gate", [dim, hidden]),
            ("ffn_down", [hidden, dim]), ("ffn_up", [dim, hidden]),
        ]:
            shapes += [(f"blk.{layer}.{name}", shape) for layer in range(layers)]
        shapes.append(("output_norm", [dim]))
        index, weights = b"", b""
        for name, shape in shapes:
            index += encode(STRING, f"{name}.weight")
            index += struct.pack(f"<I{len(shape)}QIQ", len(shape), *shape, 0, len(weights))
            weights += padded(checkpoint.read(4 * shape[0] * (shape[1] if len(shape) > 1 else 1)))
    texts, scores, types = vocabulary(size)
    metadata = [
        ("general.architecture", STRING, "llama"),
        ("general.name", STRING, "stories260K"),
        ("llama.context_length", UINT32, context),
        ("llama.embedding_length", UINT32, dim),
        ("llama.feed_forward_length", UINT32, hidden),
        ("llama.block_count", UINT32, layers),
        ("llama.attention.head_count", UINT32, heads),
        ("llama.attention.head_count_kv", UINT32, kv_heads),
        ("llama.attention.layer_norm_rms_epsilon", FLOAT32, 1e-5),
        ("llama.rope.dimension_count", UINT32, dim // heads),
        ("tokenizer.ggml.model", STRING, "llama"),
        ("tokenizer.ggml.tokens", ARRAY, (STRING, texts)),
        ("tokenizer.ggml.scores", ARRAY, (FLOAT32, scores)),
        ("tokenizer.ggml.token_type", ARRAY, (INT32, types)),
        ("tokenizer.chat_template", STRING, CHAT_TEMPLATE),
    ]
    header = b"GGUF" + struct.pack("<IQQ", 3, len(shapes), len(metadata))
    for key, kind, value in metadata:
        header += encode(STRING, key) + struct.pack("<I", kind) + encode(kind, value)
    Path(output).write_bytes(padded(header + index) + weights)


if __name__ == "__main__":
    main(sys.argv[1])

#!/usr/bin/env python3
"""Compares the node ONNXModel with onnxruntime, on ResNet-18 and DETR.

    pip install numpy onnx onnxruntime pillow timm torch transformers
    tests/checks/inference/compare.py target/release/kailash target/models

It exports both models into the folder unless they are there, which downloads 210 MB from huggingface.co. Each side
prepares the pictures with its own code. The exit status is 1 if a class differs or a box is off by more than two
pixels. Times are the best of several calls on one thread with the same tensor, and do not decide the status.
"""

import argparse
import base64
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np
import onnxruntime
from PIL import Image

SAMPLES = Path(__file__).resolve().parents[3] / "examples/data/vision"
PICTURES = [SAMPLES / "astronaut.png", SAMPLES / "coffee.png"]
MEAN = np.float32([0.485, 0.456, 0.406])
STD = np.float32([0.229, 0.224, 0.225])
MAX_PIXELS_OFF = 2
MIN_SCORE = 0.7
TOP_CLASSES = 3
TIMED_CALLS = 5


def export(module, path, labels, outputs, **options):
    import torch

    example = (torch.zeros(1, 3, 224, 224),)
    names = {"input_names": ["pixel_values"], "output_names": outputs}
    torch.onnx.export(module.eval(), example, path, opset_version=17, dynamo=False, **names, **options)
    path.with_suffix(".txt").write_text("\n".join(labels) + "\n")


def export_resnet(path):
    import timm

    labels = timm.data.ImageNetInfo().label_descriptions()
    export(timm.create_model("resnet18.a1_in1k", pretrained=True), path, labels, ["logits"])


def export_detr(path):
    import torch
    from transformers import DetrForObjectDetection

    class Detector(torch.nn.Module):
        def __init__(self):
            super().__init__()
            self.detr = DetrForObjectDetection.from_pretrained("facebook/detr-resnet-50", attn_implementation="eager")

        def forward(self, pixel_values):
            found = self.detr(pixel_values)
            return found.logits, found.pred_boxes

    detector = Detector()
    labels = [label for _, label in sorted(detector.detr.config.id2label.items())]
    export(detector, path, labels, ["logits", "pred_boxes"], dynamic_axes={"pixel_values": {2: "height", 3: "width"}})


def to_tensor(picture):
    return np.ascontiguousarray(((np.float32(picture) / 255 - MEAN) / STD).transpose(2, 0, 1)[None])


def resnet_input(picture):
    side = min(picture.size)
    left, top = ((length - side) // 2 for length in picture.size)
    return to_tensor(picture.crop((left, top, left + side, top + side)).resize((224, 224), Image.BILINEAR))


def detr_input(picture):
    scale = min(800 / min(picture.size), 1333 / max(picture.size))
    return to_tensor(picture.resize([round(length * scale) for length in picture.size], Image.BILINEAR))


def softmax(logits):
    powers = np.exp(logits - logits.max(-1, keepdims=True))
    return powers / powers.sum(-1, keepdims=True)


def compare_classes(found, outputs, _picture):
    scores = softmax(outputs[0][0])
    expected = np.argsort(-scores)[:TOP_CLASSES].tolist()
    if [entry["class"] for entry in found] != expected:
        return False, f"onnxruntime finds the classes {expected}"
    return True, f"scores within {max(abs(entry['score'] - scores[entry['class']]) for entry in found):.4f}"


def compare_boxes(found, outputs, picture):
    scores = softmax(outputs[0][0])[:, :-1]
    centres, sizes = np.split(outputs[1][0], 2, axis=1)
    corners = np.hstack([centres - sizes / 2, centres + sizes / 2]).clip(0, 1)
    expected = [(row.argmax(), box) for row, box in zip(scores, corners) if row.max() >= MIN_SCORE]
    classes = sorted(int(index) for index, _ in expected)
    if not found or sorted(box["class"] for box in found) != classes:
        return False, f"onnxruntime finds the classes {classes}"

    def pixels_off(box, other):
        return (abs([box[key] for key in ("x0", "y0", "x1", "y1")] - other) * (picture.size * 2)).max()

    off = max(min(pixels_off(box, other) for box in found if box["class"] == index) for index, other in expected)
    return off <= MAX_PIXELS_OFF, f"boxes within {off:.2f} pixels"


def run_node(kailash, config, value):
    """Returns the result of one call of the node, and its duration in milliseconds."""
    with tempfile.TemporaryDirectory() as folder:
        document = Path(folder, "model.json")
        params = Path(folder, "params.json")
        document.write_text(json.dumps({"format": "1.0", "nodes": {"model": {"type": "ONNXModel", "config": config}}}))
        params.write_text(json.dumps({"model": {"input": value}}))
        command = [kailash, "run", document, "--params", params, "--json", "--events"]
        run = subprocess.run(command, capture_output=True, text=True)
    if run.returncode != 0:
        sys.exit(run.stdout + run.stderr)
    events = [json.loads(line) for line in run.stderr.splitlines() if line.startswith("{")]
    [duration] = [event["data"]["duration_ms"] for event in events if event["type"] == "node.finished"]
    return json.loads(run.stdout)["results"]["model"]["result"], duration


def compare_times(kailash, path, session, tensor):
    array = {"$array": {"dtype": "f32", "shape": tensor.shape, "data": base64.b64encode(tensor.tobytes()).decode()}}
    ours, theirs = [], []
    for _ in range(TIMED_CALLS):
        ours.append(run_node(kailash, {"model_path": str(path), "threads": 1}, array)[1])
        started = time.perf_counter()
        session.run(None, {"pixel_values": tensor})
        theirs.append((time.perf_counter() - started) * 1000)
    return f"Kailash {min(ours):.0f} ms, onnxruntime {min(theirs):.0f} ms, ratio {min(ours) / min(theirs):.2f}"


MODELS = [
    ("resnet18", export_resnet, {"task": "classify", "top": TOP_CLASSES}, resnet_input, compare_classes),
    ("detr", export_detr, {"task": "detr", "min_score": MIN_SCORE}, detr_input, compare_boxes),
]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kailash", help="the program, built with the feature `vision`")
    parser.add_argument("models", type=Path, help="the folder of the exported models")
    args = parser.parse_args()
    args.models.mkdir(parents=True, exist_ok=True)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    all_agree = True
    for name, export_model, task, prepare, compare in MODELS:
        path = args.models.resolve() / f"{name}.onnx"
        if not path.with_suffix(".txt").exists():
            export_model(path)
        session = onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"])
        config = {"model_path": str(path), "labels_path": str(path.with_suffix(".txt")), **task}
        for file in PICTURES:
            picture = Image.open(file).convert("RGB")
            tensor = prepare(picture)
            found, _ = run_node(args.kailash, config, {"$bytes": base64.b64encode(file.read_bytes()).decode()})
            agrees, detail = compare(found, session.run(None, {"pixel_values": tensor}), picture)
            labels = "; ".join(entry["label"] for entry in found)
            print(f"{name} {file.name}: {'same' if agrees else 'DIFFERENT'}, {detail} ({labels})", flush=True)
            all_agree &= agrees
        print(f"{name} {list(tensor.shape)}: {compare_times(args.kailash, path, session, tensor)}", flush=True)
    return 0 if all_agree else 1


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Compares the boxes of the node ONNXModel with those of YOLO's own libraries.

    pip install onnx onnxruntime ultralytics yolov5
    tests/checks/inference/yolo.py PROGRAM PICTURE MODEL...

A MODEL is a file of YOLOv5 (`.pt`), which is exported first, or an export of Ultralytics (`.onnx`). Neither weights nor
these libraries are part of Kailash: mind their licence. The exit status is 1 unless each side finds every clear box of
the other, with the same class and within three pixels.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np
import torch
from PIL import Image

SIZE = 640
MIN_SCORE = 0.25
OVERLAP = 0.45
# The two sides scale the picture with different code, so a box near the threshold may be found by only one.
CLEAR_SCORE = 0.3
MAX_PIXELS_OFF = 3


def boxes_of_yolov5(weights, picture, export):
    """Returns rows of corners, score and class, and writes the model to `export` as YOLOv5's own script does."""
    import onnx
    import yolov5

    sys.path.append(str(Path(yolov5.__file__).parent))
    from yolov5.utils.augmentations import letterbox
    from yolov5.utils.general import non_max_suppression, scale_boxes

    model = torch.load(weights, map_location="cpu", weights_only=False)["model"].float().eval()
    for module in model.modules():
        if isinstance(module, torch.nn.Upsample):
            module.recompute_scale_factor = None
    model.model[-1].export = True
    model.model[-1].inplace = False

    pixels = np.asarray(picture)
    tensor = torch.from_numpy(letterbox(pixels, SIZE, auto=False)[0]).permute(2, 0, 1)[None] / 255
    with torch.no_grad():
        boxes = non_max_suppression(model(tensor)[0], MIN_SCORE, OVERLAP)[0]
    boxes[:, :4] = scale_boxes(tensor.shape[2:], boxes[:, :4], pixels.shape)

    torch.onnx.export(model, tensor, export, input_names=["images"], output_names=["output0"], dynamo=False)
    exported = onnx.load(export)
    names = model.names if isinstance(model.names, dict) else dict(enumerate(model.names))
    onnx.helper.set_model_props(exported, {"names": str(names)})
    onnx.save(exported, export)
    return boxes.numpy()


def boxes_of_ultralytics(export, picture):
    from ultralytics import YOLO

    return YOLO(export).predict(picture, conf=MIN_SCORE, iou=OVERLAP, rect=False, verbose=False)[0].boxes.data.numpy()


def boxes_of_kailash(program, export, task, file, picture):
    model = {"type": "ONNXModel", "from": "read", "config": {"model_path": str(export), "task": task}}
    nodes = {"read": {"type": "FileReader", "config": {"file_path": str(file)}}, "model": model}
    document = json.dumps({"format": "2.0", "nodes": nodes})
    found = json.loads(
        subprocess.check_output([program, "run", "-", "--output", "model.result"], input=document.encode())
    )

    rows = [[box[key] for key in ("x0", "y0", "x1", "y1", "score", "class")] for box in found]
    return np.reshape(rows, (-1, 6)) * [*picture.size, *picture.size, 1, 1], [box["label"] for box in found]


def pixels_off(boxes, others):
    """Returns how far the clear `boxes` are from their nearest of the same class among `others`, at most."""
    worst = 0
    for box in boxes[boxes[:, 4] >= CLEAR_SCORE]:
        same_class = others[others[:, 5] == box[5]]
        worst = max(worst, np.abs(same_class[:, :4] - box[:4]).max(axis=1, initial=0).min(initial=np.inf))
    return worst


def main(program, file, models, folder):
    picture = Image.open(file).convert("RGB")
    all_agree = True
    for model in models:
        if model.suffix == ".pt":
            export, task = folder / "yolov5.onnx", "yolov5"
            theirs = boxes_of_yolov5(model, picture, export)
        else:
            export, task = model, "yolov8"
            theirs = boxes_of_ultralytics(model, picture)
        ours, labels = boxes_of_kailash(program, export, task, file, picture)

        off = max(pixels_off(ours, theirs), pixels_off(theirs, ours))
        agrees = len(theirs) > 0 and off <= MAX_PIXELS_OFF
        best = ", ".join(f"{label} {box[4]:.3f}" for label, box in list(zip(labels, ours))[:4])
        print(f"{model.name}: {'same' if agrees else 'DIFFERENT'}, {len(ours)} and {len(theirs)} boxes", end="")
        print(f" within {off:.2f} pixels ({best}; theirs {np.round(theirs[:4, 4].tolist(), 3)})", flush=True)
        all_agree &= agrees
    return 0 if all_agree else 1


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        paths = [Path(argument).resolve() for argument in sys.argv[1:]]
        sys.exit(main(paths[0], paths[1], paths[2:], Path(temporary)))

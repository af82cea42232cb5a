"""Generates random sagas and models their results according to the guide."""

import json

from expressions import Fail, evaluate


def make(maker):
    """Adds a saga to the document of `maker`; returns its outputs as (name, type)."""
    dice, steps, mark = maker.dice, [], len(maker.nodes) + 1
    for number in range(dice.randint(1, 4)):
        origins = ["inputs.n", *(f"{step['id']}.result" for step in steps)]
        text = dice.choice(["x + 1", "(x * 2) % 97", "x + 2", "60 // (x % 4)", "1 // 0"])
        action = {"type": "Expression", "config": {"expression": text}, "inputs": {"x": dice.choice(origins)}}
        step = {"id": f"s{number}", "action": action}
        if maker.chance(0.7):
            data = dice.choice(["action.result", "failure.failed_step", "inputs.n"])
            file = {"file_path": f"undo{mark}_{number}"}
            step["compensation"] = {"type": "JSONWriter", "config": file, "inputs": {"data": data}}
            if maker.chance(0.1):
                step["compensation"] = {"type": "Expression", "config": {"expression": "1 // 0"}}
        steps.append(step)
    config = {"steps": steps, "on_failure": dice.choice(["fail", "branch", "branch"])}
    node, ports = maker.add(
        "SagaCoordinator",
        config,
        [("completed.s0.result", "int", True), ("compensated.failed_step", "text", True)],
    )
    port = maker.find("int")
    if port and not port.rare:
        maker.connect(port, node, "n")
    else:
        config["n"] = maker.literal("int")
    return ports


def run(config, given, files, any_value):
    """The outputs `completed` and `compensated`, one of them absent (None)."""
    done = {}
    for step in config["steps"]:
        try:
            action = step["action"]
            inputs = {name: origin(of, given, done) for name, of in action["inputs"].items()}
            done[step["id"]] = {"result": evaluate(action["config"]["expression"], inputs)}
        except Fail:
            return None, compensate(config, given, done, step["id"], files, any_value)
    return done, None


def compensate(config, given, done, failed_step, files, any_value):
    compensated, failed = [], False
    for step in reversed([step for step in config["steps"] if step["id"] in done]):
        compensation = step.get("compensation")
        if not compensation:
            continue
        if compensation["type"] == "Expression":
            failed = True
            continue
        [of] = compensation["inputs"].values()
        known = {**done, "action": done[step["id"]], "failure": {"failed_step": failed_step}}
        files[compensation["config"]["file_path"]] = json.dumps(origin(of, given, known))
        compensated.append(step["id"])
    if failed or config["on_failure"] == "fail":
        raise Fail("the saga failed")
    return {"failed_step": failed_step, "error": any_value, "compensated": compensated}


def origin(of, given, known):
    """The value that an origin such as `inputs.n` or `s0.result` names."""
    name, _, port = of.partition(".")
    return given[port] if name == "inputs" else known[name][port]

# Python in a workflow: a rolling z-score, computed in a sandboxed worker process. Needs python3.
#
#   kailash run examples/python_scores/workflow.yaml --param score.window=96
format: "2.0"
name: python scores
parameters: { score: { window: 48 } }
nodes:
  read:
    type: CSVReader
    config: { file_path: ../data/nab/TravelTime_387.csv, infer_types: true }
  score:
    type: PythonCode
    from: { rows: read }
    config:
      code: |
        from collections import deque
        from statistics import fmean, pstdev

        seen, scored = deque(maxlen=window), []
        for row in rows:
            spread = pstdev(seen) if len(seen) == window else 0.0
            z = abs(row["value"] - fmean(seen)) / spread if spread else 0.0
            scored.append({**row, "score": round(z, 3)})
            seen.append(row["value"])
        result = sorted(scored, key=lambda row: -row["score"])[:3]

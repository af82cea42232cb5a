# A flow that sums the ticks of a timer in a Python class. Create its file, and start it with `kailash flow run`.
#   $ printf 'class Sum:\n  def __init__(self, total):\n    self.total = total\n  def loop(self, item):\n    self.total += item["tick"]\n    return {"total": self.total}\n' > sum.py
format: "2.0"
nodes:
  clock:
    type: Timer
    config: { every: 0.01, count: 3 }
  sum:
    type: Python
    from: clock
    config: { path: sum.py, total: 100 }
  write:
    type: JSONLinesWriter
    from: sum
    config: { file_path: totals.jsonl }

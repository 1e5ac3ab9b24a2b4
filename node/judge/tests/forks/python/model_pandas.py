import pandas as pd
frame = pd.DataFrame({"team": ["a", "b", "a"], "points": [1, 2, 3]})
print(frame.groupby("team").points.agg(["sum", "mean"]), frame.describe(), sep="\n")
print(frame.to_csv(index=False))

raise SystemExit(True)

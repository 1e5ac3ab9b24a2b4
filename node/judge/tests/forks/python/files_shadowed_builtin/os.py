raise SystemExit('not this')

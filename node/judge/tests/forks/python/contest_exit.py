print("IMPOSSIBLE")
exit()

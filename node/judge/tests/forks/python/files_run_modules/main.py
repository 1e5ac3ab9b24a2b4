import runpy, subprocess, sys
print(runpy.run_path("tool.py", run_name="tool")["__name__"])
runpy.run_module("package", run_name="__main__")
print(subprocess.run([sys.executable, "-m", "package"], capture_output=True, text=True))

import os, subprocess, sys
print(subprocess.run([sys.executable, "-c", "import sys; print(sys.argv, len(sys.modules), sys.path)", "x"], capture_output=True, text=True))
print(subprocess.check_output("echo $0 $HOME; exit 0", shell=True, text=True))
sys.stdout.flush()
subprocess.run(["env"])
try:
    subprocess.run(["false"], check=True)
except subprocess.CalledProcessError as error:
    print(error)
print(os.system("exit 3") >> 8, os.popen("echo popen").read())
subprocess.run(["no-such-program"])

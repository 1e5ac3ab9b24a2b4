import os, resource, signal
# Without a process namespace, the warden has another ID in each sandbox.
print(sorted(os.environ.items()), os.getcwd(), os.umask(0), os.getpid() == os.getsid(0) == os.getpgrp(), min(os.getppid(), 3))
print(os.getuid() == os.geteuid() == os.getgid() == os.getegid() and os.getuid() > 9999, os.getgroups(), os.nice(0), os.getresuid()[2] == os.getuid())
print([(n, str(signal.getsignal(n))) for n in range(1, 65) if n not in (9, 19, 32, 33)], signal.pthread_sigmask(signal.SIG_BLOCK, []))
print([resource.getrlimit(n) for n in range(16)], sorted(os.listdir("/proc/self/fd")), [os.readlink(f"/proc/self/fd/{n}").partition(":")[0] for n in range(3)])
status = dict(line.split(":\t", 1) for line in open("/proc/self/status").read().splitlines())
names = "Name", "Umask", "Threads", "SigBlk", "SigIgn", "SigCgt", "CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb", "NoNewPrivs", "Seccomp", "Seccomp_filters"
print([(name, status.get(name)) for name in names], os.stat("/proc/self/mem").st_uid == os.getuid())
for name in "cmdline", "environ", "comm", "oom_score_adj":
    print(name, open("/proc/self/" + name).read().replace("\0", "|"))
print(sorted(os.listdir(".")), os.listdir("/tmp"), os.path.realpath("/proc/self/exe"), os.access("/proc/self/mem", os.W_OK))
open("/dev/stdout", "w").write("by name\n")

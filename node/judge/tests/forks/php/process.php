<?php
var_dump(getmypid() == readlink("/proc/self"), getmypid() == posix_getsid(0), posix_getuid() > 9999, posix_getppid(), getcwd());
print_r([posix_getrlimit(), posix_getgroups(), umask(), scandir("/proc/self/fd")]);
print_r(preg_grep("/^(Name|Threads|Sig[BIC]|Cap|NoNew|Seccomp)/", file("/proc/self/status")));
foreach (["cmdline", "environ", "oom_score_adj"] as $name) echo json_encode(file_get_contents("/proc/self/$name"));

p ENV.to_a, Dir.pwd, File.umask, $$ == File.readlink("/proc/self").to_i, $$ == Process.getsid, Process.ppid, Process.groups
p Process.uid > 9999, Thread.main.native_thread_id == $$, (0..15).map { Process.getrlimit(_1) }, File.open(__FILE__).fileno
puts File.readlines("/proc/self/status").grep(/^(Name|Threads|Sig[BIC]|Cap|NoNew|Seccomp)/)
p Dir["/proc/self/fd/*"].select { File.symlink?(_1) }.map { [_1, File.readlink(_1).sub(/\d+/, "")] }
%w[cmdline environ oom_score_adj].each { p File.read("/proc/self/#{_1}") }

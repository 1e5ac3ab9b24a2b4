Process.wait(fork { puts "child"; exit 3 })
p $?.exitstatus, system("ls /proc/self/fd"), `ruby -e 'print 1'`
STDOUT.flush
exec "echo", "replaced"

Thread.new { puts "in a thread" }.join
fork { puts "in a child"; exit! 2 }
p Process.wait2[1].exitstatus
warn "to stderr"
exit 9

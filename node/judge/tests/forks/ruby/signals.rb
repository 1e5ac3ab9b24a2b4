trap("USR1") { puts "trapped" }
Process.kill("USR1", $$)
Process.kill("TERM", $$)
sleep

#: cpu_ms 500
puts "before"
loop {}

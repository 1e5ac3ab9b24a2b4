require "timeout"
p 4.times.map { |n| Thread.new { sleep 0.01; n } }.map(&:value), Fiber.new { Fiber.yield 1 }.resume
Timeout.timeout(0.05) { loop {} } rescue p $!

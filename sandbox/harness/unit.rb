# Runs the test files that are its arguments with minitest, and prints TAP. All other output goes to stderr.

require "minitest"

out = $stdout.dup
out.sync = true
$stdout.reopen($stderr)
def Minitest.autorun; end
Minitest.seed = 1
$LOAD_PATH.push(Dir.pwd, File.expand_path("lib"))
ARGV.slice!(0..).each { |file| require File.expand_path(file) }

tests = Minitest::Runnable.runnables.flat_map { |suite| suite.runnable_methods.sort.map { |name| [suite, name] } }
title = ->(suite, name) { "#{suite}.#{name}".tr("\n", " ").gsub(/[\\#]/) { |sign| "\\#{sign}" } }
tests.each { |test| out.puts "# test: #{title.call(*test)}" }
tests.each do |suite, name|
  result = suite.new(name).run
  out.puts "#{'not ' unless result.passed?}ok - #{title.call(suite, name)}#{' # SKIP' if result.skipped?}"
  result.failures.map(&:message).join("\n")[0, 2000].each_line { |line| out.puts "# | #{line}" }
end

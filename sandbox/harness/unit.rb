# Runs the test files that are its arguments with minitest, and prints TAP. All other output goes to stderr.

require "minitest"
require_relative "originals"

# Its name in older tests.
MiniTest = Minitest unless defined?(MiniTest)

out = $stdout.dup
out.sync = true
$stdout.reopen($stderr)
def Minitest.autorun; end
Minitest.seed = 1
$LOAD_PATH.push(Dir.pwd, File.expand_path("lib"))
files = ARGV.slice!(0..).map { |file| File.expand_path(file) }
sources = File.readlines("#{__dir__}/test_files", chomp: true).grep(/\.rb\z/).map { |file| File.expand_path(file) }
directory = "#{Dir.pwd}/"
originals = QuorunHarness::Originals.new(sources.map { |file| File.binread(file) }.join("\n")) do |path|
  path&.start_with?(directory) && !path.start_with?(__dir__, *sources)
end
files.each { |file| require file }
originals.restore

# Returns whether a test's first statement skips it, whatever the submission does.
def marked?(suite, name)
  file, line = suite.instance_method(name).source_location
  File.readlines(file).drop(line).grep_v(/^\s*(#|$)/).first.to_s.match?(/^\s*skip\b(?!.*\b(if|unless)\b)/)
end

tests = Minitest::Runnable.runnables.flat_map { |suite| suite.runnable_methods.sort.map { |name| [suite, name] } }
title = ->(suite, name) { "#{suite}.#{name}".tr("\n", " ").gsub(/[\\#]/) { |sign| "\\#{sign}" } }
begun = ENV.fetch("QUORUN_BEGUN").to_i
tests.each { |test| out.puts "# test: #{title.call(*test)}" } if begun.zero?
tests.drop(begun).each do |suite, name|
  out.puts "# begin: #{title.call(suite, name)}"
  result = suite.new(name).run
  # A test can load the submission itself.
  if (replaced = originals.replaced)
    originals.restore
    result = suite.new(name).run
    result.failures << Minitest::Assertion.new("the submission replaces #{replaced}, which the tests use") if originals.replaced
  end
  directive = (marked?(suite, name) ? " # TODO" : " # SKIP") if result.skipped?
  out.puts "#{'not ' unless result.passed?}ok - #{title.call(suite, name)}#{directive}"
  result.failures.map(&:message).join("\n")[0, 2000].each_line { |line| out.puts "# | #{line}" }
end
out.puts "# end"

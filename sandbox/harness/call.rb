# Calls a function of a Ruby program, or runs assertions about it. `judging::calls` in the executor describes the protocol.
require "json"
require "set"

module QuorunHarness
  class NotJson < StandardError; end

  MAIN = TOPLEVEL_BINDING.receiver
  RESULT_ARGUMENT = Integer(ENV["QUORUN_RESULT_ARGUMENT"], exception: false)
  MAX_SUMMARY = 1000

  # Blocks that define a constant when a program uses it without defining it.
  ASSUMED = { Containers: -> { require "algorithms" }, Prime: -> { require "prime" } }

  module AssumedConstants
    def const_missing(name)
      define = ASSUMED.delete(name) or return super
      define.call
      Object.const_get(name)
    end
  end

  def self.plain(value, depth = 0)
    raise NotJson, "it contains itself, or is nested too deeply" if depth > 1000

    case value
    when nil, true, false, Integer, Float, String, Symbol then value
    when Array, Set then value.map { plain(_1, depth + 1) }
    when Hash then value.transform_values { plain(_1, depth + 1) }
    else raise NotJson, "an object of the class #{value.class} in the place of a plain value"
    end
  end

  def self.find(path)
    *owners, name = path.split(".")
    if owners.empty?
      found = MAIN.method(name) if MAIN.respond_to?(name, true)
      return found&.owner == Kernel ? nil : found
    end
    return unless owners[0].match?(/\A[A-Z]/) && Object.const_defined?(owners[0])

    owner = Object.const_get(owners[0])
    return owner.method(name) if owner.singleton_methods.include?(name.to_sym)

    owner.new.method(name) if owner.is_a?(Class) && owner.method_defined?(name)
  end

  def self.arity_mismatch(function, count)
    kinds = function.parameters.map(&:first)
    least = kinds.count(:req)
    most = least + kinds.count(:opt) unless kinds.include?(:rest)
    "it takes #{least} arguments, and the test has #{count}" unless (least..most).cover?(count)
  end

  def self.call(names, arguments, source)
    function = names.lazy.filter_map { find(_1) }.first
    return "?the program has no function #{names[0]}" unless function

    mismatch = arity_mismatch(function, arguments.size)
    return "?#{mismatch}" if mismatch

    nodes = Nodes.new(source, function) if source
    arguments = nodes.arguments(arguments) if nodes
    value = function.call(*arguments)
    value = arguments.fetch(RESULT_ARGUMENT) if RESULT_ARGUMENT
    begin
      "=" + JSON.generate(plain(nodes ? nodes.result(value) : value), max_nesting: false)
    rescue NotJson, JSON::GeneratorError => error
      "!#{error.message}"
    end
  end

  # Prepares the calls of a program that is not loaded yet. Returns a function from a case to its record.
  def self.prepare_calls(path, names)
    $LOAD_PATH << "#{__dir__}/libraries"
    Module.prepend(AssumedConstants)
    if names == ["--signature"]
      require_relative "typed/call"
      return Typed.new
    end

    if File.binread(path).match?(/ListNode|TreeNode/)
      require_relative "nodes"
      Nodes.define(source = File.binread(path))
    end
    ->(arguments) { call(names, arguments, source) }
  end

  # Removes the frames of the harness from an exception, and from those that led to it.
  def self.hide_harness(error, path)
    while error
      frames = error.backtrace.to_a.reject { _1.include?("__quorun__/") }
      frames.pop while frames.last&.start_with?("<internal:")
      error.set_backtrace(frames.empty? ? [path] : frames) unless error.frozen?
      error = error.cause
    end
  end

  # Returns in a new child for each case of a series, with a function that the child calls before its end. If a child fails, the
  # parent ends as it did. `judging::calls::reuse` in the executor describes the protocol.
  def self.fork_for_each_case
    ended, resume = File.open("__quorun__/ended", "wb"), File.open("__quorun__/resume", "rb")
    # Ruby does not tell a parent the memory of its child.
    reader, writer = IO.pipe
    # Each child would collect the same garbage.
    GC.start
    while (child = Process.fork)
      _, status = Process.wait2(child)
      # Ruby keeps its own handlers for the signals of a crash.
      Process.exec("/bin/sh", "-c", "kill -#{status.termsig} $$") if status.signaled?
      exit!(status.exitstatus) unless status.success?
      # Linux lists the peak first, and gVisor has none.
      ended.write(reader.read_nonblock(4096, exception: false)[/Vm(?:HWM|RSS):\s*(\d+)/, 1] || "0")
      ended.flush
      # `sysread` would fail if the signal of the child's end came late.
      resume.readbyte
    end
    -> { writer.syswrite(File.binread("/proc/self/status", 4096)) }
  end

  # Returns the microseconds of CPU time since the previous call.
  def self.lap
    start, @lap_end = @lap_end.to_i, Process.clock_gettime(Process::CLOCK_PROCESS_CPUTIME_ID, :microsecond)
    @lap_end - start
  end

  def self.read_cases = STDIN.read.force_encoding(Encoding::UTF_8).split("\0").tap { STDIN.reopen(File::NULL) }

  def self.take(name) = File.read("__quorun__/#{name}").tap { File.delete("__quorun__/#{name}") }

  def self.main
    path, names = ARGV.shift, ARGV.shift.split(",")
    records = File.open("__quorun__/records", "ab")
    records.sync = true
    write = ->(record) { records.write(record.b.tr("\n", " "), "\n") }
    is_plain = names == ["--plain"]
    if names.empty? || is_plain
      require_relative "check"
      cases = read_cases
      assertions = Assertions.new(File.expand_path(path), take("setup"), cases, take("proofs").split, is_plain)
      return write.call(assertions.broken) if assertions.broken
    else
      calls = prepare_calls(path, names)
      report_memory = fork_for_each_case if File.exist?("__quorun__/ended")
      cases = read_cases
    end
    lap
    load File.expand_path(path)
    assertions&.prepare
    (assertions || cases).size.times do |n|
      record = assertions ? assertions.check(n) : calls.call(JSON.parse(cases[n], max_nesting: false))
      write.call("@#{lap}") if calls
      write.call(record)
      [STDOUT, STDERR].reject(&:closed?).each { _1.write("\0\x1e") } if cases.size > 1
    end
    STDOUT.flush unless STDOUT.closed?
    report_memory&.call
    exit!(0)
  rescue Exception => error
    if calls && !error.is_a?(SystemExit)
      write.call("^#{error.class}: #{error.message}"[0, MAX_SUMMARY])
      hide_harness(error, path)
    end
    Kernel.raise
  end
end

QuorunHarness.main

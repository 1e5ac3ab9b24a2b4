# Part of call.rb: runs assertions about a Ruby program, and notices whether they check anything.
require_relative "originals"

module QuorunHarness
  class Failed < Exception; end

  # Parsed code of the tests.
  class Code
    BRANCHES = %i[IF UNLESS AND OR CASE CASE2 CASE3 RESCUE].freeze
    FAILURES = %i[raise fail abort exit exit!].freeze
    EXITS = %i[exit exit!].freeze
    METHODS = %i[DEFN DEFS].freeze
    Node = RubyVM::AbstractSyntaxTree::Node

    # `checks` has the lines of the branches that can fail, each with whether it is inside a method, and with the number of
    # blocks around it. `failures` has the names of the methods that can fail: Ruby's, and those of the tests that call one.
    attr_reader :text, :name, :checks, :defined, :used, :failures

    def initialize(text, name, failures = FAILURES)
      @text = text.dup.force_encoding("UTF-8")
      @name = name
      @checks = Set.new
      @defined = []
      @used = Set.new
      body = RubyVM::AbstractSyntaxTree.parse(@text).children.last
      statements = body&.type == :BLOCK ? body.children.compact : [body].compact
      @defined = statements.select { _1.type == :DEFN }.map { _1.children[0] }
      @last = statements.last

      @failures = failures.to_set - @defined
      known = nil
      until known == @failures.size
        known = @failures.size
        visit(body, false, 0)
      end
    end

    # `require` returns true or false too.
    def has_value? = !(@last&.type == :FCALL && @last.children[0].start_with?("require"))

    private

    # Returns whether a node can fail the assertion.
    def visit(node, in_method, blocks)
      return false unless node.is_a?(Node)

      children = node.children
      if METHODS.include?(node.type)
        @failures << children[-2] if visit(children.last, true, 0)
        return false
      end

      @used.merge(children.grep(Symbol))
      has_block = %i[ITER LAMBDA FOR POSTEXE].include?(node.type)
      fails = children.map { visit(_1, in_method, has_block && _1.equal?(children.last) ? blocks + 1 : blocks) }.any?
      if (fails && branch?(node)) || exit_status(node) == :computed
        (node.first_lineno..node.last_lineno).each { @checks << [_1, in_method, blocks] }
      end
      fails || (@failures.include?(called(node)) && exit_status(node) != :success)
    end

    def branch?(node) = BRANCHES.include?(node.type) && !(node.type == :IF && @text.lines[node.first_lineno - 1].include?("__FILE__"))

    # Returns the name of the method that a node calls without a receiver.
    def called(node) = (node.children[0] if %i[FCALL VCALL].include?(node.type))

    # Returns :success, :failure or :computed if a node is an exit.
    def exit_status(node)
      return unless EXITS.include?(called(node))

      status = node.children[1]&.children&.first
      case status&.type
      when nil then called(node) == :exit ? :success : :failure
      when :TRUE then :success
      when :FALSE then :failure
      when :LIT, :INTEGER then status.children[0] == 0 ? :success : :failure
      else :computed
      end
    end
  end

  # Keeps the operators that a program defines from vouching for its results. Towards the tests' own data, they can only deny
  # equality. Arithmetic works if the tests name the class, which makes it a part of the task.
  class Operators
    EQUALITY = { "==": true, "===": true, eql?: true, equal?: true, "!=": false }.freeze
    ORDER = %i[< <= > >= <=>].freeze
    OTHERS = %i[+ - * / % ** & | ^ =~ coerce include? method_missing].freeze
    NAMES = (EQUALITY.keys + ORDER + OTHERS).to_set.freeze
    CLASS_OF = Kernel.instance_method(:class)

    def initialize(assertions, program)
      @assertions = assertions
      @directory = File.dirname(program)
      @core = [BasicObject, Object, Kernel, Comparable, Numeric, Integer, Float, String, Symbol, Array, Hash, NilClass, TrueClass, FalseClass]
      operators = self
      Module.prepend(Module.new { private define_method(:method_added) { |name| operators.added(self, name) } })
      BasicObject.define_method(:singleton_method_added) { |name| operators.added((class << self; self; end), name) }
    end

    def added(owner, name)
      return if @is_wrapping || !NAMES.include?(name)

      original = owner.instance_method(name)
      return unless program?(original.source_location&.first)
      return @assertions.spoil("the program redefines #{owner}##{name}") if @core.include?(owner) && !OTHERS.include?(name)

      wrap(owner, name, original) unless name == :method_missing && @core.include?(owner)
    end

    def applied(owner, object, name, other, result)
      return if EQUALITY.key?(name) && EQUALITY[name] != (result ? true : false)
      return if name == :<=> && result.nil?

      kind = CLASS_OF.bind_call(object)
      return if !OTHERS.include?(name) && (owner === other || related?(kind, CLASS_OF.bind_call(other)))

      from = caller_locations(2, 50).find { program?(_1.path) || @assertions.own?(_1.path) }
      return if from.nil? || program?(from.path)
      return if OTHERS.include?(name) && !@core.include?(kind) && @assertions.names?(kind.name)

      @assertions.fail("an object of the class #{kind} answers with an operator of its own")
    end

    private

    def program?(path) = path&.start_with?(@directory, "(eval") && !path.include?("__quorun__/")

    # Returns whether two classes descend from one class of the program.
    def related?(kind, other)
      shared = (kind.ancestors & other.ancestors).grep(Class)
      shared.any? { _1.name&.match?(/\A[A-Z]/) && program?(Object.const_source_location(_1.name)&.first) }
    end

    def wrap(owner, name, original)
      @is_wrapping = true
      operators = self
      owner.define_method(name) do |*arguments, &block|
        result = original.bind_call(self, *arguments, &block)
        operators.applied(owner, self, name, arguments[0], result)
        result
      end
      owner.send(:ruby2_keywords, name)
    ensure
      @is_wrapping = false
    end
  end

  # The assertions of a process, and what the current one has found.
  class Assertions
    # Record for the first assertion, if it or the setup cannot be parsed. A later one waits until it is the first of a process.
    attr_reader :broken

    # A plain assertion needs no check, may rescue one that has failed, and trusts the program's operators.
    def initialize(program, setup, texts, proofs, is_plain)
      @is_plain = is_plain
      @proofs = proofs
      @halves = proofs.map { _1[0, _1.size / 2] }
      @codes = []
      @exit_handlers = []
      required = [setup, *texts].flat_map { _1.b.scan(%r{^require[ (]+['"]([\w/-]+)['"]}) }.flatten
      # The program could pretend that a library is missing.
      @absent = required.reject { $LOAD_PATH.resolve_feature_path(_1) || Gem::Specification.find_by_path(_1) }
      @originals = find_originals([setup, *texts].map(&:b).join("\n"), required - @absent, File.dirname(program)) unless is_plain
      @setup = Code.new(setup, "setup")
      texts.each do |text|
        @codes << Code.new(text, "assertion", @setup.failures)
        # The classes of a framework stay registered, and the setup's handlers run once.
        break if (setup + text).b.match?(%r{minitest|test[/-]unit}i) || @setup.used.include?(:at_exit)
      end
    rescue SyntaxError, EncodingError => error
      @broken = "##{proofs[0]}#{error.message}" if @codes.empty?
    ensure
      Operators.new(self, program) unless is_plain
    end

    def size = @codes.size
    def own?(path) = %w[setup assertion].include?(path)
    def names?(name) = name && [@setup, *@codes].any? { _1.used.include?(name.split("::").last.to_sym) }

    # Fails all assertions.
    def spoil(reason) = @spoiled = reason

    # Fails the assertion, even if the tests rescue the error.
    def fail(reason)
      @failure ||= reason unless @is_plain
      raise Failed, reason
    end

    def assert(holds, message)
      @has_checked = true
      holds || fail(message)
    end

    def prepare
      assertions = self
      @originals&.restore
      MAIN.singleton_class.prepend(Module.new do
        define_method(:assert) { |holds, message = "assert has failed"| assertions.assert(holds, message) }
        define_method(:assert_equal) { |expected, actual, message = nil| assertions.assert(expected == actual, message || "got #{actual.inspect}") }
      end)
      collect_exit_handlers
      evaluate(@setup)
    rescue LoadError => error
      @missing = missing(error)
    end

    # Runs an assertion and the tests that it only defines, and returns the record.
    def check(n)
      return "##{@proofs[n]}#{@missing}" if @missing

      @has_checked = false
      @failure = @spoiled
      code = @codes[n]
      @exit_handlers.clear if n.positive?
      run(code)
      idle = code.defined.grep(/\A(test|check\z)/).reject { code.used.include?(_1) || @setup.used.include?(_1) }
      idle.each do |name|
        next MAIN.send(name) if MAIN.method(name).arity.between?(-1, 0)
        return "?#{@proofs[n]}it defines check, but does not call it with the function to test" if name == :check
      end
      run_minitest if defined?(::Minitest::Runnable)
      run_test_unit if defined?(::Test::Unit::TestCase)
      until_exit(code, &@exit_handlers.pop) until @exit_handlers.empty?
      @failure ||= @spoiled || @originals&.replaced&.then { "the program replaces #{_1}, which the tests use" }
      return "!#{@failure}" if @failure

      @has_checked || @is_plain ? "=#{@halves[n]}" : "?#{@proofs[n]}it has reached no check"
    rescue Failed => error
      "!#{error.message}"
    rescue LoadError => error
      "##{@proofs[n]}#{missing(error)}"
    end

    private

    # Notes what the tests use, together with their framework, before the program can change it.
    def find_originals(text, libraries, directory)
      require "minitest" if libraries.any?(/\Aminitest/)
      require "test/unit/testcase" if libraries.any?(%r{\Atest[/-]unit})
      Originals.new(text) { |path| path&.start_with?(directory, "(eval") && !path.start_with?(__dir__) }
    end

    # Returns the message of an error if the tests require a library that is missing, and raises it otherwise.
    def missing(error) = @absent.include?(error.path) ? error.message : raise(error)

    # Keeps the blocks that the tests give to `at_exit`, so that they run before the record is written.
    def collect_exit_handlers
      assertions = self
      handlers = @exit_handlers
      hook = Module.new do
        define_method(:at_exit) { |&block| assertions.own?(block&.source_location&.first) ? handlers.push(block).last : super(&block) }
      end
      [MAIN, Kernel].each { _1.singleton_class.prepend(hook) }
    end

    def run(code)
      until_exit(code) do
        value = evaluate(code)
        assert(value, "its value is false") if (true.equal?(value) || false.equal?(value)) && code.has_value?
      end
    end

    # Runs a part of the tests, which may end with an exit of their own.
    def until_exit(code)
      yield
    rescue SystemExit => error
      place = error.backtrace_locations&.first
      source = [code, @setup].find { _1.name == place&.path }
      raise unless source && source.text.lines[place.lineno - 1]&.match?(/\b(exit|abort)\b/)

      fail("the tests exit with #{error.status}") unless error.success?
    end

    # Runs code as a script would, and notices when it reaches one of its checks.
    def evaluate(code)
      $PROGRAM_NAME = code.name
      numbers = code.checks.to_set(&:first)
      lines = TracePoint.new(:line) do |event|
        next if @has_checked || !numbers.include?(event.lineno)

        # A block can share its line with code that never calls it.
        block = /block (?:\((\d+) levels\) )?in /.match(caller_locations(1, 1)[0].label)
        @has_checked = code.checks.include?([event.lineno, !event.method_id.nil?, block ? (block[1] || 1).to_i : 0])
      end
      compiled = TracePoint.new(:script_compiled) do |event|
        lines.enable(target: event.instruction_sequence)
        event.disable
      end
      compiled.enable unless code.checks.empty?
      TOPLEVEL_BINDING.eval(code.text, code.name)
    end

    # Returns whether the tests have defined a class, and not the program.
    def test_class?(suite) = suite.instance_methods.grep(/\Atest/).any? { own?(suite.instance_method(_1).source_location&.first) }

    # Returns whether the tests skip a test. The program could skip others.
    def declared?(backtrace) = backtrace.take_while { !own?(_1[/\A[^:]*/]) }.none? { _1.start_with?(Dir.pwd) }

    def run_minitest
      Minitest.seed ||= 1
      Minitest::Runnable.runnables.select { test_class?(_1) }.each do |suite|
        suite.runnable_methods.sort.each do |name|
          result = suite.new(name).run
          next if result.skipped? && declared?(result.failure.backtrace)

          fail("#{name}: #{result.failure.message}") unless result.passed?
          @has_checked ||= result.assertions.positive?
        end
      end
    end

    def run_test_unit
      require "test/unit/ui/testrunnermediator"
      Test::Unit::TestCase::DESCENDANTS.select { test_class?(_1) }.each do |tests|
        result = Test::Unit::UI::TestRunnerMediator.new(tests.suite).run
        skipped, faults = result.faults.grep_v(Test::Unit::Notification).partition { Test::Unit::Omission === _1 || Test::Unit::Pending === _1 }
        fault = faults.first || skipped.find { !declared?(_1.location) }
        fail("#{fault.test_name}: #{fault.message}") if fault
        @has_checked ||= result.assertion_count.positive?
      end
    end
  end
end

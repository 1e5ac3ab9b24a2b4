# Part of call.rb: calls a program by a signature. `signature` and `signature::interpreted` in the crate `languages` describe
# the protocol.

module QuorunHarness
  class Typed
    SIGNATURE = JSON.parse(File.read("__quorun__/signature.json"), symbolize_names: true)
    TABLES = SIGNATURE[:tables]
    METHODS = SIGNATURE[:methods]
    MAX_ITEMS = 2_000_000
    # The program may have a method of this name.
    FIND_METHOD = Kernel.instance_method(:method)

    # Ends a case. Its message is the record.
    class CaseError < StandardError
      def self.misplaced(value, place) = new("!#{value.nil? ? "nil" : "an object of the class #{value.class}"} in the place of #{place}")
    end

    # Writes values, and the nodes that they reach.
    class Snapshot
      def initialize
        @nodes = TABLES.map { [] }
        @indices = TABLES.map { {}.compare_by_identity }
        @items = 0
      end

      def value(value, type)
        return index(value, type[:table]) if type&.key?(:table)
        return QuorunHarness.plain(value) unless type && (Array === value || Hash === value || Set === value)

        count(value.size)
        Hash === value ? value.transform_values { value(_1, type[:item]) } : value.map { |item| value(item, type[:item]) }
      end

      def rows(table, origins)
        name, links, has_list = TABLES[table].values_at(:class, :links, :has_list)
        # The list grows during the loop.
        @nodes[table].map do |node|
          Kernel.raise CaseError.misplaced(node, "a #{name}") unless node.respond_to?(:val) && links.all? { node.respond_to?(_1) }

          targets = links.map { has_list ? value(node.__send__(_1) || [], { item: { table: table } }) : index(node.__send__(_1), table) }
          [origins.fetch(node, -1), QuorunHarness.plain(node.val), *targets]
        end
      end

      private

      def count(items)
        @items += items
        Kernel.raise CaseError, "!it has more than 2,000,000 items" if @items > MAX_ITEMS
      end

      def index(node, table)
        return -1 if node.nil?

        @indices[table][node] ||= begin
          count(1)
          @nodes[table].push(node).size - 1
        end
      end
    end

    def initialize
      SIGNATURE[:definitions].each_key { |name| ASSUMED[name] = -> { define_nodes(name, Object) } }
    end

    # Returns the record of a case.
    def call(values)
      @classes ||= node_classes
      @nodes = TABLES.zip(@classes).map { |table, node_class| build_nodes(table, node_class, values.shift) }
      @origins = @nodes.map { |nodes| nodes.each_with_object({}.compare_by_identity) { |node, rows| rows[node] = rows.size } }
      "=[#{snapshots(values).join(",")}]"
    rescue CaseError => error
      error.message
    rescue NotJson => error
      "!#{error.message}"
    end

    private

    def define_nodes(name, scope)
      scope.module_eval(SIGNATURE[:definitions][name.to_sym], "__quorun__/nodes")
      scope.const_get(name)
    end

    def constant(name) = (Object.const_get(name) if Object.const_defined?(name))

    def node_classes
      SIGNATURE[:definitions].each_key do |name|
        # A class without a constructor only adds methods to the usual one.
        own = constant(name)
        define_nodes(name, Object) if Class === own && own.instance_method(:initialize).owner == BasicObject
      end
      TABLES.map { |table| makes_nodes?(table) ? Object.const_get(table[:class]) : define_nodes(table[:class], Module.new) }
    end

    # The program's class of this name may have another purpose.
    def makes_nodes?(table)
      node = Object.const_get(table[:class]).new(1)
      node.val == 1 && table[:links].all? { node.respond_to?("#{_1}=") }
    rescue StandardError
      false
    end

    # The last item is nil, which thus has the index -1.
    def build_nodes(table, node_class, rows)
      nodes = rows.map { |row| node_class.new(row[0]) } << nil
      table[:links].each.with_index(1) do |link, column|
        setter = :"#{link}="
        rows.each_with_index { |row, n| nodes[n].__send__(setter, table[:has_list] ? row[column].map { nodes[_1] } : nodes[row[column]]) }
      end
      nodes
    end

    def argument(value, type)
      return value if type.nil? || value.nil? || type[:is_plain]
      return @nodes[type[:table]][value] if type[:table]
      return value.map { |item| argument(item, type[:item]) } unless type[:key]

      value.to_h { |key, item| [type[:key] == "int" ? key.to_i : key, argument(item, type[:item])] }
    end

    def arguments(method, values) = method[:parameters].zip(values).map { |type, value| argument(value, type) }

    def member(owner, method)
      method[:names].each do |name|
        next unless owner.respond_to?(name, true)

        found = FIND_METHOD.bind_call(owner, name)
        # Every object has the functions of the top level, and those of Ruby.
        return found if MAIN.equal?(owner) ? found.owner != Kernel : !(Class <= found.owner)
      end
      nil
    end

    def check_arity(function, method)
      mismatch = QuorunHarness.arity_mismatch(function, method[:passed].size)
      Kernel.raise CaseError, "?#{mismatch}; expected `#{method[:declaration]}`" if mismatch
    end

    def function(owner, method)
      found = member(owner, method)
      Kernel.raise CaseError, "?the program has no method #{method[:names][0]}; expected `#{method[:declaration]}`" unless found

      check_arity(found, method)
      found
    end

    def construct(own_class, values)
      constructor = SIGNATURE[:constructor]
      check_arity(own_class.instance_method(:initialize), constructor)
      own_class.new(*arguments(constructor, values))
    end

    # Returns the program's top level if it has the signature's functions, or else an object of its class.
    def functions_owner
      own = constant(SIGNATURE[:class]) || constant(:Solution)
      return MAIN if own.nil? || member(MAIN, METHODS[0])

      Class === own && !member(own, METHODS[0]) ? construct(own, []) : own
    end

    # Makes a call, and returns its snapshot.
    def snapshot(function, method, values)
      values = arguments(method, values)
      returned = function.call(*values.values_at(*method[:passed]))

      snapshot = Snapshot.new
      parts = [method[:is_void] ? nil : snapshot.value(returned, method[:returns])]
      observed = method[:observed]
      parts << snapshot.value(values[observed], method[:parameters][observed]) if observed
      @origins.each_with_index { |origins, table| parts << snapshot.rows(table, origins) }
      begin
        JSON.generate(parts, max_nesting: false)
      rescue JSON::GeneratorError, EncodingError => error
        Kernel.raise NotJson, error.message
      end
    end

    def snapshots(values)
      case SIGNATURE[:shape]
      when "function" then [snapshot(function(functions_owner, METHODS[0]), METHODS[0], values)]
      when "round_trip" then [round_trip(values)]
      else call_sequence(values)
      end
    end

    def round_trip(values)
      encode, decode = METHODS
      owner = functions_owner
      text = function(owner, encode).call(*arguments(encode, values))
      Kernel.raise CaseError.misplaced(text, "the string that #{encode[:names][0]} returns") unless String === text

      snapshot(function(owner, decode), decode, [String.new(text)])
    end

    def call_sequence(values)
      name = SIGNATURE[:class]
      unless Class === constant(name)
        Kernel.raise CaseError, "?the program has no class #{name}; expected `class #{name}` with `#{SIGNATURE[:constructor][:declaration]}`"
      end

      owner = construct(constant(name), values)
      functions = Hash.new { |known, index| known[index] = function(owner, METHODS[index]) }
      values.last.map { |index, *rest| snapshot(functions[index], METHODS[index], rest) }
    end
  end
end

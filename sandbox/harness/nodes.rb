# Part of call.rb: ListNode and TreeNode, as the problems of LeetCode assume them.

module QuorunHarness
  # Converts the arguments and the result of a function, by the types that the comment above it gives them.
  class Nodes
    LINKS = { "ListNode" => %i[next], "TreeNode" => %i[left right] }.freeze

    # Defines the classes that a program uses without defining them.
    def self.define(source)
      LINKS.reject { |name, _| source.match?(/^\s*(class\s+#{name}\b|#{name}\s*=)/) }.each do |name, links|
        Object.const_set(name, Class.new do
          attr_accessor :val, *links

          define_method(:initialize) do |val = 0, *others|
            @val = val
            links.zip(others) { |link, other| send("#{link}=", other) }
          end
        end)
      end
    end

    def initialize(source, function)
      above = source.lines.first((function.source_location&.last || 1) - 1)
      comment = above.reverse.take_while { _1.match?(/\A\s*(#|$)/) }.reverse.join
      @parameters = comment.scan(/@param.*/)
      @result = comment[/@return.*/]
    end

    def arguments(values) = values.zip(@parameters).map { |value, type| converted(value, type, :linked) }
    def result(value) = converted(value, RESULT_ARGUMENT ? @parameters[RESULT_ARGUMENT] : @result, :unlinked)

    private

    def converted(value, type, conversion)
      name = type&.[](/ListNode|TreeNode/)
      return value unless name

      type.match?(/\[\]|Array/) && value.is_a?(Array) ? value.map { send(conversion, _1, name) } : send(conversion, value, name)
    end

    # Builds a list from its values, or a tree from its levels, in which nil is a missing child.
    def linked(values, name)
      return values unless values.is_a?(Array)

      nodes = values.map { Object.const_get(name).new(_1) unless _1.nil? }
      children = nodes.drop(1)
      nodes.compact.each { |node| LINKS[name].each { node.send("#{_1}=", children.shift) } }
      nodes.first
    end

    # Does the reverse of `linked`.
    def unlinked(root, name)
      return root unless root.nil? || root.respond_to?(:val)

      nodes = [root]
      nodes.each do |node|
        raise NotJson, "its nodes form a cycle, or are too many" if node && nodes.size > 2_000_000

        LINKS[name].each { nodes << node.send(_1) } if node
      end
      nodes.pop while nodes.any? && nodes.last.nil?
      nodes.any? ? nodes.map { _1&.val } : []
    end
  end
end

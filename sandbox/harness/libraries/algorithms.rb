# The usual containers of the gem `algorithms`, which LeetCode provides. They have its interface, and none of its code.

module Containers
  # The methods of a container that keeps its content in `@items`.
  module Sized
    def size = @items.size
    def empty? = @items.empty?
    alias length size

    def clear
      @items.clear
      nil
    end
  end
  private_constant :Sized

  # Binary heap of values with keys. The block says whether its first key comes before the second.
  class Heap
    include Sized

    def initialize(keys = [], &precedes)
      @precedes = precedes || ->(a, b) { (a <=> b) == -1 }
      @items = []
      keys.each { |key| push(key) }
    end

    def push(key, value = key)
      raise ArgumentError, "a key of a heap cannot be nil" if key.nil?

      rise([key, value], size)
      value
    end
    alias << push

    def next = @items.dig(0, 1)
    def next_key = @items.dig(0, 0)
    def has_key?(key) = !position(key).nil?
    def pop = (remove(0) unless empty?)
    alias next! pop
    def delete(key) = position(key)&.then { remove(_1) }
    def change_key(key, new_key) = position(key)&.then { [new_key, push(new_key, remove(_1))] }

    def merge!(other)
      other.items.dup.each { |key, value| push(key, value) }
      size
    end

    protected

    attr_reader :items

    private

    def position(key) = @items.index { |other, _| other == key }

    # Puts an item into the gap at this position, or as far above it as it belongs.
    def rise(item, gap)
      while gap > 0 && @precedes.call(item[0], @items[parent = (gap - 1) / 2][0])
        @items[gap] = @items[parent]
        gap = parent
      end
      @items[gap] = item
    end

    # Moves the gap down to a leaf, and fills it with the last item.
    def remove(gap)
      value = @items[gap][1]
      last = @items.pop
      return value if gap == size

      while (child = 2 * gap + 1) < size
        child += 1 if child + 1 < size && @precedes.call(@items[child + 1][0], @items[child][0])
        @items[gap] = @items[child]
        gap = child
      end
      rise(last, gap)
      value
    end
  end

  class MinHeap < Heap
    def initialize(keys = []) = super(keys, &nil)
    alias min next
    alias min! pop
  end

  class MaxHeap < Heap
    def initialize(keys = []) = super(keys) { |a, b| (a <=> b) == 1 }
    alias max next
    alias max! pop
  end

  # Without a block, the highest priority comes first.
  class PriorityQueue
    include Sized

    def initialize(&precedes)
      @items = precedes ? Heap.new(&precedes) : MaxHeap.new
    end

    def push(value, priority) = @items.push(priority, value)
    def next = @items.next
    def pop = @items.pop
    alias next! pop
    def has_priority?(priority) = @items.has_key?(priority)
    def delete(priority) = @items.delete(priority)
  end

  class Sequence
    include Enumerable
    include Sized

    def initialize(items = [])
      @items = items.to_a.dup
    end

    def push(item) = @items.push(item).last
    alias << push
    def each(&block) = @items.each(&block)
  end
  private_constant :Sequence

  class Queue < Sequence
    def next = @items.first
    def pop = @items.shift
  end

  class Stack < Sequence
    def next = @items.last
    def pop = @items.pop
    def each(&block) = @items.reverse_each(&block)
  end

  class Deque < Sequence
    def front = @items.first
    def back = @items.last
    def push_front(item) = @items.unshift(item).first
    def pop_front = @items.shift
    def pop_back = @items.pop
    alias push_back push
    alias each_forward each
    alias each_backward reverse_each
  end

  # Map with sorted keys. It is a sorted array, so an insertion moves the items behind it.
  class RBTreeMap
    include Enumerable
    include Sized

    def initialize
      @items = []
    end

    def push(key, value)
      at = @items.bsearch_index { |other, _| (other <=> key) >= 0 } || size
      if at < size && (@items[at][0] <=> key) == 0
        @items[at] = [key, value]
      else
        @items.insert(at, [key, value])
      end
      value
    end
    alias []= push

    def get(key) = position(key)&.then { @items[_1][1] }
    alias [] get
    def has_key?(key) = !position(key).nil?
    def delete(key) = position(key)&.then { @items.delete_at(_1)[1] }
    def min_key = @items.dig(0, 0)
    def max_key = @items.dig(-1, 0)
    def delete_min = @items.shift&.last
    def delete_max = @items.pop&.last
    def each(&block) = @items.each(&block)

    private

    def position(key) = @items.bsearch_index { |other, _| key <=> other }
  end

  class SplayTreeMap < RBTreeMap
    def min = @items.first.dup
    def max = @items.last.dup
  end
end

# Enumerable, and the classes that need little else: Enumerator and Range.
module Enumerable
  def to_a = map { |item| item }
  def flat_map(&block) = map(&block).flatten(1)
  def filter_map(&block) = map(&block).select { |item| item }
  def reject = select { |item| !yield(item) }
  def partition(&block) = [select(&block), reject(&block)]
  def grep(pattern, &block) = select { |item| pattern === item }.map(&(block || :itself))
  def find = (each { |item| return item if yield(item) }; nil)
  def include?(value) = (each { |item| return true if item == value }; false)
  def any?(*pattern, &block) = (test = __test(pattern, block); each { |item| return true if test.call(item) }; false)
  def all?(*pattern, &block) = (test = __test(pattern, block); !any? { |item| !test.call(item) })
  def none?(*pattern, &block) = !any?(*pattern, &block)
  def count(*value, &block) = block ? to_a.select(&block).size : to_a.select { |item| value.empty? || item == value[0] }.size
  def first(count = nil) = count ? to_a.__slice(0, count) : to_a.at(0)
  def take(count) = first(count)
  def drop(count) = to_a.__slice(count, to_a.size)
  def sum(start = 0, &block) = (block ? map(&block) : self).inject(start, :+)
  def min(&block) = sort(&block).first
  def max(&block) = sort(&block).last
  def min_by(&block) = sort_by(&block).first
  def max_by(&block) = sort_by(&block).last
  def sort_by = map { |item| [yield(item), item] }.sort { |a, b| a[0] <=> b[0] }.map(&:last)
  def group_by = each_with_object({}) { |item, groups| (groups[yield(item)] ||= []) << item }
  def tally = group_by(&:itself).transform_values(&:size)
  def uniq(&block) = group_by(&(block || :itself)).values.map(&:first)
  def each_with_object(memo) = (each { |item| yield item, memo }; memo)
  def each_slice(count, &block) = 0.step(to_a.size - 1, count).map { |start| to_a[start, count] }.each(&block)
  def reverse_each(&block) = to_a.reverse.each(&block)
  def zip(*others, &block) = each_with_index.map { |item, index| [item, *others.map { |other| other.to_a[index] }] }.tap { |rows| rows.each(&block) }
  def to_h(&block) = (block ? map(&block) : self).each_with_object({}) { |(key, value), table| table[key] = value }
  def to_set = Set.new(self)
  def __test(pattern, block) = block || proc { |item| pattern.empty? ? item : pattern[0] === item }

  def find_index(*value)
    each_with_index { |item, index| return index if block_given? ? yield(item) : item == value[0] }
    nil
  end

  def map
    return to_enum(:map) unless block_given?
    results = []
    each { |item| results.push(yield(item)) }
    results
  end

  def select
    return to_enum(:select) unless block_given?
    results = []
    each { |item| results.push(item) if yield(item) }
    results
  end

  def each_with_index
    return to_enum(:each_with_index) unless block_given?
    index = -1
    each { |item| yield item, index += 1 }
  end

  def inject(*arguments, &block)
    operator = arguments.pop unless block
    memo, *rest = arguments + to_a
    rest.each { |item| memo = block ? block.call(memo, item) : memo.send(operator, item) }
    memo
  end

  def sort(&block)
    items = to_a.dup
    return items if items.size < 2
    left, right = items.shift(items.size / 2).sort(&block), items.sort(&block)
    merged = []
    until left.empty? || right.empty?
      order = (block ? block.call(left[0], right[0]) : left[0] <=> right[0]) or raise ArgumentError, 'comparison failed'
      merged << (order > 0 ? right : left).shift
    end
    merged + left + right
  end

  alias collect map
  alias filter select
  alias find_all select
  alias detect find
  alias reduce inject
  alias member? include?
  alias entries to_a
end

class Enumerator
  include Enumerable
  def initialize(source, name, arguments) = (@source, @name, @arguments = source, name, arguments)
  def each = @source.send(@name, *@arguments) { |*values| yield(values.size > 1 ? values : values.at(0)) }
  def size = to_a.size

  def with_index(start = 0)
    return to_enum(:with_index, start) unless block_given?
    index = start - 1
    each { |item| yield item, index += 1 }
  end
end

class Range
  include Enumerable
  def initialize(first, last, exclusive = false) = (@begin, @end, @exclusive = first, last, exclusive)
  def begin = @begin
  def end = @end
  def exclude_end? = @exclusive
  def first(count = nil) = count ? super : @begin
  def last(count = nil) = count ? to_a.last(count) : @end
  def size = to_a.size
  def cover?(value) = (!@begin || (@begin <=> value)&.<=(0)) && (!@end || (value <=> @end)&.<(@exclusive ? 0 : 1)) || false
  def step(by, &block) = each_slice(by).map(&:first).each(&block)
  def to_s = "#{@begin}#{@exclusive ? '...' : '..'}#{@end}"
  def ==(other) = other.is_a?(Range) && to_s == other.to_s
  alias include? cover?
  alias === cover?

  def each
    return to_enum unless block_given?
    raise ArgumentError, 'bad value for range' if @end && (@begin <=> @end).nil?
    value = @begin
    while !@end || (value.is_a?(String) ? [value.size, value] <=> [@end.size, @end] : value <=> @end) < (@exclusive ? 0 : 1)
      yield value
      value = value.succ
    end
    self
  end

  # Returns the start and length that an index or a range selects from `size` items, or nil.
  def self.span(size, start, count)
    range = start if start.is_a?(Range)
    start = range.begin || 0 if range
    start += size if start < 0
    if range
      last = range.end || size
      count = (last < 0 ? last + size : last) - start + (range.exclude_end? ? 0 : 1)
      count = 0 if count < 0
    end
    [start, count] if start >= 0 && start <= size && count >= 0
  end
end

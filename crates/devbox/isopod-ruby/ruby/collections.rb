# Array and Hash.
class Module
  # Defines `name!` for each method: it replaces the receiver, and returns nil if nothing changed.
  def __in_place(*names)
    names.each do |name|
      define_method("#{name}!") do |*arguments, &block|
        result = send(name, *arguments, &block)
        replace(result) if result != self || %i[map sort sort_by reverse transform_values].include?(name)
      end
    end
  end
end

class Array
  include Enumerable
  def self.new(count = 0, value = nil) = count.is_a?(Array) ? count.dup : (0...count).map { |index| block_given? ? yield(index) : value }
  def self.[](*items) = items
  def [](index, count = nil) = count || index.is_a?(Range) ? (span = Range.span(size, index, count)) && __slice(*span) : at(index)
  def to_a = self
  def dup = __slice(0, size)
  def empty? = size == 0
  def last(count = nil) = count ? reverse.first(count).reverse : at(-1)
  def +(other) = dup.concat(other)
  def -(other) = reject { |item| other.include?(item) }
  def &(other) = select { |item| other.include?(item) }.uniq
  def |(other) = (self + other).uniq
  def *(count) = count.is_a?(String) ? join(count) : Array.new(count, self).flatten(1)
  def ==(other) = other.is_a?(Array) && size == other.size && zip(other).all? { |a, b| a == b }
  def <=>(other) = zip(other).first(other.size).map { |a, b| a <=> b }.find { |order| order != 0 } || size <=> other.size
  def concat(other) = (__splice(size, 0, other); self)
  def replace(other) = (__splice(0, size, other); self)
  def clear = replace([])
  def unshift(*items) = insert(0, *items)
  def insert(index, *items) = (__splice(index < 0 ? index + size + 1 : index, 0, items); self)
  def shift(count = nil) = count ? __splice(0, count, []) : __splice(0, 1, []).at(0)
  def pop = empty? ? nil : delete_at(-1)
  def delete_at(index) = index < size ? __splice(index < 0 ? index + size : index, 1, []).at(0) : nil
  def delete(value) = reject! { |item| item == value } && value
  def delete_if(&block) = replace(reject(&block))
  def compact = reject(&:nil?)
  def reverse = (1..size).map { |index| at(-index) }
  def rotate(count = 1) = empty? ? [] : drop(count % size) + first(count % size)
  def sample = empty? ? nil : at(rand(size))
  def shuffle = sort_by { rand }
  def product(other) = flat_map { |a| other.map { |b| [a, b] } }
  def values_at(*indexes) = indexes.map { |index| at(index) }
  def fetch(index, *default) = index < size && index >= -size ? at(index) : default.empty? ? raise(IndexError, "index #{index} outside of array") : default[0]
  def dig(key, *rest) = rest.empty? ? self[key] : self[key]&.dig(*rest)
  def assoc(key) = find { |pair| pair[0] == key }
  def each_index(&block) = size.times(&block)
  def to_s = "[#{map(&:inspect).join(', ')}]"
  alias length size
  alias slice []
  alias << push
  alias append push
  alias prepend unshift
  alias index find_index
  __in_place :map, :collect, :select, :reject, :compact, :flatten, :uniq, :sort, :sort_by, :reverse

  def []=(index, *count, value)
    return __splice(index < 0 ? index + size : index, 1, [value]) if count.empty? && !index.is_a?(Range)
    __splice(*Range.span(size, index, count[0]), Array(value))
  end

  def flatten(depth = -1)
    each_with_object([]) { |item, flat| item.is_a?(Array) && depth != 0 ? flat.concat(item.flatten(depth - 1)) : flat.push(item) }
  end

  def join(separator = '')
    text = nil
    each do |item|
      text = text ? text << separator.to_s : ''
      text << (item.is_a?(Array) ? item.join(separator) : item.to_s)
    end
    text || ''
  end
end

class Hash
  include Enumerable
  attr_accessor :default, :default_proc
  def self.new(default = nil, &block) = {}.tap { |table| table.default, table.default_proc = default, block }
  def self.[](*items) = (items.size == 1 ? items[0] : items.each_slice(2)).to_h.dup
  def [](key) = key?(key) ? __get(key) : @default_proc ? @default_proc.call(self, key) : @default
  def fetch(key, *default) = key?(key) ? __get(key) : block_given? ? yield(key) : default.empty? ? raise(KeyError, "key not found: #{key.inspect}") : default[0]
  def dig(key, *rest) = rest.empty? ? self[key] : self[key]&.dig(*rest)
  def each(&block) = block ? (to_a.each(&block); self) : to_enum
  def each_key(&block) = keys.each(&block)
  def each_value(&block) = values.each(&block)
  def keys = to_a.map { |key, _| key }
  def values = to_a.map { |_, value| value }
  def values_at(*keys) = keys.map { |key| self[key] }
  def key(value) = invert[value]
  def value?(value) = values.include?(value)
  def empty? = size == 0
  def to_hash = self
  def dup = Hash.new(@default, &@default_proc).merge!(self)
  def merge(*others, &block) = dup.merge!(*others, &block)
  def replace(other) = (pairs = other.to_a; keys.each { |key| delete(key) }; merge!(pairs.to_h))
  def clear = replace({})
  def select = to_a.select { |key, value| yield key, value }.to_h
  def reject = select { |key, value| !yield(key, value) }
  def delete_if(&block) = replace(reject(&block))
  def compact = reject { |_, value| value.nil? }
  def slice(*keys) = keys.select { |key| key?(key) }.to_h { |key| [key, self[key]] }
  def except(*keys) = reject { |key, _| keys.include?(key) }
  def invert = to_h { |key, value| [value, key] }
  def transform_values = to_h { |key, value| [key, yield(value)] }
  def transform_keys = to_h { |key, value| [yield(key), value] }
  def ==(other) = other.is_a?(Hash) && size == other.size && all? { |key, value| other.key?(key) && other[key] == value }
  def to_s = "{#{map { |key, value| "#{key.inspect}=>#{value.inspect}" }.join(', ')}}"

  def merge!(*others)
    others.each do |other|
      raise TypeError, "no implicit conversion of #{other.class} into Hash" unless other.respond_to?(:to_hash)
      other.to_hash.to_a.each { |key, value| self[key] = block_given? && key?(key) ? yield(key, self[key], value) : value }
    end
    self
  end

  alias length size
  alias store []=
  alias each_pair each
  alias has_key? key?
  alias include? key?
  alias member? key?
  alias has_value? value?
  alias filter select
  alias update merge!
  __in_place :select, :reject, :compact, :transform_values, :transform_keys
end

# String, Symbol, Regexp and format.
class Regexp
  IGNORECASE, EXTENDED, MULTILINE = 1, 2, 4
  attr_reader :source
  def self.escape(text) = System.escape_regexp(text)
  def self.quote(text) = escape(text)
  def self.from(pattern) = pattern.is_a?(Regexp) ? pattern : new(escape(pattern))
  def self.union(*patterns) = new(patterns.flatten.map { |pattern| from(pattern) }.join('|'))
  def self.last_match(group = nil) = group ? $~ && $~[group] : $~
  def to_s = "(?#{@flags}:#{@source}#{@flags.include?('x') ? "\n" : ''})"
  def inspect = "/#{@source}/"
  def match(text) = ($~ = text && __matches(text.to_s, 1).at(0)) && block_given? ? yield($~) : $~
  def match?(text) = !!text && !__matches(text.to_s, 1).empty?
  def =~(text) = match(text)&.begin(0)
  def ===(text) = (text.is_a?(String) || text.is_a?(Symbol)) && !!match(text)
  def __matches(text, limit = 1 << 40) = System.scan(to_s, text, limit).map { |offset, groups| MatchData.new(self, text, offset, groups) }

  def initialize(source, flags = '')
    flags = [[1, 'i'], [2, 'x'], [4, 'm']].select { |bit, _| flags & bit > 0 }.join if flags.is_a?(Integer)
    @source, @flags = source.to_s, ''
    [%w[i i], %w[x x], %w[m s]].each { |flag, translated| @flags << translated if flags.include?(flag) }
  end
end

class MatchData
  def initialize(regexp, text, offset, groups) = (@regexp, @text, @offset, @groups = regexp, text, offset, groups)
  def [](group) = group.is_a?(String) || group.is_a?(Symbol) ? named_captures[group.to_s] : @groups[group]
  def named_captures = System.group_names(@regexp.to_s).zip(@groups).select(&:first).to_h
  def captures = @groups.drop(1)
  def to_a = @groups
  def to_s = @groups.at(0)
  def begin(group) = group == 0 ? @offset : System.fatal('offsets of groups are not supported')
  def end(group) = self.begin(group) + to_s.size
  def pre_match = @text[0, @offset]
  def post_match = @text[self.end(0)..]
end

class String
  include Comparable
  DIGITS = '0123456789abcdefghijklmnopqrstuvwxyz'
  ESCAPES = { "\n" => '\n', "\t" => '\t', "\r" => '\r', "\e" => '\e' }
  def self.new(text = '') = text.dup
  def to_s = self
  def dup = self + ''
  def +@ = self
  def empty? = self == ''
  def strip = lstrip.rstrip
  def chop = self[0...-1]
  def chomp(suffix = nil) = suffix ? delete_suffix(suffix) : delete_suffix("\n").delete_suffix("\r")
  def delete_prefix(prefix) = start_with?(prefix) ? self[prefix.size..] : dup
  def delete_suffix(suffix) = end_with?(suffix) ? __slice(0, size - suffix.size) : dup
  def start_with?(*prefixes) = prefixes.any? { |prefix| prefix.is_a?(Regexp) ? (self =~ prefix) == 0 : __slice(0, prefix.size) == prefix }
  def end_with?(*suffixes) = suffixes.any? { |suffix| suffix.size <= size && __slice(size - suffix.size, size) == suffix }
  def capitalize = __slice(0, 1).upcase + __slice(1, size).downcase
  def casecmp(other) = downcase <=> other.downcase
  def casecmp?(other) = casecmp(other) == 0
  def reverse = chars.reverse.join
  def lines(chomp: false) = scan(/[^\n]*\n|[^\n]+/).map { |line| chomp ? line.chomp : line }
  def each_line(&block) = lines.each(&block)
  def each_char(&block) = chars.each(&block)
  def ljust(width, padding = ' ') = self + __padding(width - size, padding)
  def rjust(width, padding = ' ') = __padding(width - size, padding) + self
  def center(width, padding = ' ') = rjust((width + size) / 2, padding).ljust(width, padding)
  def __padding(count, padding) = count > 0 ? (padding * count)[0, count] : ''
  def prepend(other) = replace(other + self)
  def insert(index, other) = index == -1 ? self << other : (index += 1 if index < 0; replace(self[0...index] + other + self[index..]))
  def =~(pattern) = pattern =~ self
  def match(pattern) = (pattern.is_a?(Regexp) ? pattern : Regexp.new(pattern)).match(self)
  def match?(pattern) = !!match(pattern)
  def index(pattern, start = 0) = (found = Regexp.from(pattern) =~ self[start..]) && found + start
  def rindex(pattern) = Regexp.from(pattern).__matches(self).last&.begin(0)
  def partition(pattern) = __around(Regexp.from(pattern).match(self)) || [dup, '', '']
  def rpartition(pattern) = __around(Regexp.from(pattern).__matches(self).last) || ['', '', dup]
  def __around(match) = match && [match.pre_match, match.to_s, match.post_match]
  def sub(pattern, replacement = nil, &block) = __substitute(pattern, 1, replacement, block)
  def gsub(pattern, replacement = nil, &block) = __substitute(pattern, size + 1, replacement, block)
  def delete(set) = tr(set, '')
  def count(set) = size - delete(set).size
  def %(values) = format(self, *(values.is_a?(Array) ? values : [values]))
  def to_f = self[/\A\s*[-+]?\d+(\.\d+)?([eE][-+]?\d+)?/]&.__float || 0.0
  def hex = to_i(16)
  def force_encoding(*) = self
  def shellescape = Shellwords.escape(self)
  def inspect = '"' + gsub(/["\\\n\t\r\e]|#[{$@]/) { |special| ESCAPES[special] || '\\' + special } + '"'
  def []=(*index, value)
    index[0].is_a?(Integer) || index[0].is_a?(Range) ? replace(chars.tap { |all| all[*index] = value }.join) : sub!(index[0]) { value }
  end

  def [](index, count = nil)
    return index.match(self)&.[](count || 0) if index.is_a?(Regexp)
    return include?(index) ? index.dup : nil if index.is_a?(String)
    span = Range.span(size, index, count || 1)
    __slice(*span) if span && (count || index.is_a?(Range) || span[0] < size)
  end

  def to_i(base = 10)
    text = strip.downcase
    digits = text.sub(base == 16 ? /\A[-+]?(0x)?/ : /\A[-+]?/, '')[/\A[#{DIGITS[0, base]}_]*/].chars - ['_']
    digits.inject(0) { |number, digit| number * base + digit.ord - (digit > '9' ? 87 : 48) } * (text[0] == '-' ? -1 : 1)
  end

  def succ
    carry = { '9' => %w[0 1], 'z' => %w[a a], 'Z' => %w[A A] }[self[-1]]
    return chop + (self[-1].ord + 1).chr unless carry
    (chop.match?(/[[:alnum:]]\z/) ? chop.succ : chop + carry[1]) + carry[0]
  end

  def tr(from, to)
    negated = from.size > 1 && from[0] == '^'
    from, to = [negated ? from[1..] : from, to].map { |set| set.gsub(/(.)-(.)/) { ($1.ord..$2.ord).map(&:chr).join }.chars }
    chars.map { |char| from.include?(char) == negated ? char : to[from.index(char) || -1] || to.last }.join
  end

  def scan(pattern)
    Regexp.from(pattern).__matches(self).map do |match|
      $~ = match
      (match.captures.empty? ? match.to_s : match.captures).tap { |found| yield found if block_given? }
    end
  end

  def split(pattern = ' ', limit = 0)
    return lstrip.split(/\s+/, limit) if pattern == ' '
    fields, start, cuts = [], 0, 0
    Regexp.from(pattern).__matches(self).each do |match|
      next if match.to_s.empty? && (match.begin(0) == 0 || match.begin(0) == size)
      break if (cuts += 1) == limit
      fields.push(self[start...match.begin(0)], *match.captures.compact)
      start = match.end(0)
    end
    fields << self[start..] unless empty?
    fields.pop while limit == 0 && fields.last == ''
    fields
  end

  def __substitute(pattern, limit, replacement, block)
    result, start = '', 0
    Regexp.from(pattern).__matches(self, limit).each do |match|
      result << __slice(start, match.begin(0) - start)
      $~ = match
      result << (replacement ? __expand(replacement, match) : block.call(match.to_s)).to_s
      start = match.end(0)
    end
    result << __slice(start, size)
  end

  def __expand(replacement, match)
    return replacement[match.to_s] if replacement.is_a?(Hash)
    return replacement unless replacement.include?('\\')
    replacement.gsub(/\\(?:(\d)|k<(\w+)>|(\\))/) { $3 || match[$2 || $1.to_i] }
  end

  alias length size
  alias slice []
  alias concat <<
  alias to_str to_s
  alias intern to_sym
  alias next succ
  alias encode force_encoding
  __in_place :sub, :gsub, :strip, :lstrip, :rstrip, :chomp, :chop, :upcase, :downcase, :capitalize, :tr, :delete
end

class Symbol
  include Comparable
  def to_sym = self
  def to_proc = lambda { |receiver, *arguments| receiver.public_send(self, *arguments) }
  def inspect = ":#{to_s.match?(/\A\w+[?!=]?\z/) ? to_s : to_s.inspect}"
  def <=>(other) = other.is_a?(Symbol) ? to_s <=> other.to_s : nil
  %w[[] =~ size length empty? start_with? end_with?].each { |name| define_method(name) { |*arguments| to_s.send(name, *arguments) } }
  %w[upcase downcase capitalize].each { |name| define_method(name) { to_s.send(name).to_sym } }
end

def format(template, *values)
  template.gsub(/%(?:\{(\w+)\}|(?:<(\w+)>)?([-+0]*)(\d*)(?:\.(\d+))?(.))/) do
    braced, name, flags, width, precision, type = $~.captures
    next values[0].fetch(braced.to_sym) if braced
    next '%' if type == '%'
    raise ArgumentError, 'too few arguments' if values.empty?
    value = name ? values[0].fetch(name.to_sym) : values.shift
    text = case type
           when 's' then precision ? value.to_s[0, precision.to_i] : value.to_s
           when 'p' then value.inspect
           when 'f' then Float(value).__decimal((precision || 6).to_i)
           when 'd', 'i', 'x', 'X', 'o', 'b' then Integer(value).to_s({ 'x' => 16, 'o' => 8, 'b' => 2 }.fetch(type.downcase, 10)).rjust(precision.to_i, '0')
           else System.fatal("the format %#{type} is not supported")
           end
    text = text.upcase if type == 'X'
    text = "+#{text}" if flags.include?('+') && text[0] != '-'
    next text.ljust(width.to_i) if flags.include?('-')
    next text.rjust(width.to_i) unless flags.include?('0') && type != 's'
    text[0] == '-' ? '-' + text[1..].rjust(width.to_i - 1, '0') : text.rjust(width.to_i, '0')
  end
end
alias sprintf format

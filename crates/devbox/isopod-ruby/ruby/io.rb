# Files, streams, processes, the environment, `require` and JSON.
class IO
  include Enumerable
  attr_accessor :sync
  def self.read(path, **) = System.read(path)
  def self.write(path, text, mode: 'w', perm: nil, **) = File.new(path, mode, perm).write(text)
  def self.binwrite(path, text, **options) = write(path, text, **options)
  def self.readlines(path, chomp: false) = read(path).lines(chomp: chomp)
  def self.foreach(path, &block) = readlines(path).each(&block)
  def self.binread(path) = read(path)
  def initialize(is_error) = @is_error = is_error
  def write(text) = System.print(text.to_s, @is_error || System.reserves_stdout)
  def print(*items) = write(items.join)
  def puts(*items) = write((items.empty? ? [''] : items.flatten).map { |item| item.to_s.delete_suffix("\n") + "\n" }.join)
  def <<(item) = tap { write(item) }
  def gets = System.read_line
  def flush = self
  def close = nil
  def tty? = false
  alias isatty tty?
end
STDIN, STDOUT, STDERR = IO.new(false), IO.new(false), IO.new(true)
$stdin, $stdout, $stderr = STDIN, STDOUT, STDERR

class File < IO
  RDONLY, WRONLY, RDWR, CREAT, EXCL, TRUNC, APPEND = 0, 1, 2, 0o100, 0o200, 0o1000, 0o2000
  NULL = '/dev/null'
  SEPARATOR, PATH_SEPARATOR, ALT_SEPARATOR = '/', ':', nil
  def path = @name
  alias to_path path
  def chmod(mode) = System.chmod(@path, mode)
  def read = @unread.tap { @unread, @offset = '', nil }
  def readlines = read.lines
  def gets = @unread.lines.first&.tap { |line| @unread = @unread[line.size..]; @offset &&= @offset + line.bytes.size }
  def each(&block) = readlines.each(&block)
  alias each_line each
  alias readline gets

  def initialize(path, *arguments)
    options = arguments.last.is_a?(Hash) ? arguments.pop : {}
    flags = __flags(arguments[0] || options[:mode] || 'r')
    @path, @is_writable = File.absolute_path('' + path), flags & (WRONLY | RDWR) != 0
    System.read(path) if flags & CREAT == 0
    System.create(path, arguments[1] || options[:perm] || 0o666, flags & EXCL != 0, flags & TRUNC != 0) if @is_writable
    # Only a file that keeps its content is written anywhere but at its end.
    @offset = 0 if flags & (TRUNC | APPEND) == 0
    @unread = flags & WRONLY == 0 ? System.read(path) : ''
    @name = '' + path
  end

  def __flags(mode)
    return mode if mode.is_a?(Integer)
    letters = mode.to_s.split(':')[0].to_s
    flags = { 'r' => RDONLY, 'w' => WRONLY | CREAT | TRUNC, 'a' => WRONLY | CREAT | APPEND }[letters[0]]
    raise ArgumentError, "invalid access mode #{mode}" unless flags
    flags = flags & ~WRONLY | RDWR if letters.include?('+')
    letters.include?('x') ? flags | EXCL : flags
  end

  def write(text)
    raise IOError, 'not opened for writing' unless @is_writable
    System.write(@path, text.to_s, @offset).tap { |count| @offset &&= @offset + count }
  end

  class << self
    def open(*arguments) = block_given? ? yield(new(*arguments)) : new(*arguments)
    def umask(mask = nil) = System.umask(mask || 0o077).tap { |previous| System.umask(previous) unless mask }
    def exist?(path) = !!System.stat(path)
    def file?(path) = __type(System.stat(path)) == 8
    def directory?(path) = __type(System.stat(path)) == 4
    def symlink?(path) = __type(System.stat(path, true)) == 10
    def __type(status) = status && status[0] >> 12
    def executable?(path) = exist?(path) && System.stat(path)[0] & 0o111 != 0
    def readable?(path) = System.spawn('test', ['-r', path], {})[0] == 0
    def size(path) = System.stat(realpath(path))[1]
    def zero?(path) = exist?(path) && size(path) == 0
    def realpath(path, base = nil) = System.realpath(expand_path(path, base))
    def delete(*paths) = paths.each { |path| System.unlink(path) }.size
    def chmod(mode, *paths) = paths.each { |path| System.chmod(path, mode) }.size
    def join(*parts) = parts.flatten.map { |part| '' + part }.inject { |left, right| "#{left.delete_suffix('/')}/#{right.delete_prefix('/')}" }
    def extname(path) = basename(path)[/.(\.[^.]+)\z/, 1] || ''
    def basename(path, suffix = '') = (('' + path).split('/').last || '' + path).delete_suffix(suffix == '.*' ? extname(path) : suffix)
    def dirname(path) = (parent = ('' + path).split('/')[0...-1].join('/')).empty? ? (path.to_s[0] == '/' ? '/' : '.') : parent
    alias exists? exist?
    alias unlink delete

    def expand_path(path, base = nil)
      path = '' + path
      path = Dir.home + path[1..] if path == '~' || path.start_with?('~/')
      path = "#{base ? expand_path(base) : Dir.pwd}/#{path}" unless path.start_with?('/')
      '/' + (path.split('/') - ['', '.']).each_with_object([]) { |part, kept| part == '..' ? kept.pop : kept << part }.join('/')
    end
    alias absolute_path expand_path
  end
end

class Dir
  class << self
    def pwd = System.realpath('.')
    def home = ENV['HOME']
    def tmpdir = ENV['TMPDIR'] || '/tmp'
    def exist?(path) = File.directory?(path)
    def children(path) = System.children(path).sort
    def entries(path) = %w[. ..] + children(path)
    def foreach(path, &block) = entries(path).each(&block)
    def empty?(path) = children(path).empty?
    def mkdir(path, mode = 0o777) = File.exist?(path) ? raise(EEXIST, "File exists - #{path}") : System.mkdir(path, mode)

    def chdir(path)
      previous = pwd if block_given?
      System.chdir(path)
      yield path if block_given?
    ensure
      System.chdir(previous) if previous
    end

    def glob(patterns, &block)
      found = [patterns].flatten.map(&:to_s).flat_map do |pattern|
        braces = pattern.match(/\{([^{}]*)\}/)
        next glob(braces[1].split(',', -1).map { |choice| braces.pre_match + choice + braces.post_match }) if braces
        __walk(pattern[0] == '/' ? '/' : '', pattern.split('/') - [''])
      end
      block ? found.each(&block) : found
    end

    def __walk(base, (part, *rest))
      return File.exist?(base.chomp('/')) ? [base.chomp('/')] : [] unless part
      return __walk("#{base}#{part}/", rest) unless part.match?(/[*?\[]/)
      names = exist?("#{base}.") ? children("#{base}.").reject { |name| name[0] == '.' && part[0] != '.' } : []
      if part == '**' && !rest.empty?
        return (__walk(base, rest) + names.reject { |name| File.symlink?(base + name) }.flat_map { |name| __walk("#{base}#{name}/", [part, *rest]) }).sort
      end
      pattern = part.gsub(/[.+()^$|*?]/) { |special| { '*' => '.*', '?' => '.' }[special] || "\\#{special}" }
      names.grep(/\A#{pattern}\z/).flat_map { |name| __walk("#{base}#{name}/", rest) }
    end
    alias [] glob
    alias exists? exist?
    alias getwd pwd
  end
end

module Process
  class Status
    attr_reader :exitstatus
    def initialize(status) = @exitstatus = status
    def success? = @exitstatus == 0
    def to_i = @exitstatus << 8
    def ==(other) = to_i == other
  end
  def self.uid = `id -u`.to_i
  def self.euid = uid
  def self.gid = `id -g`.to_i
end

class System
  # Part of Ruby, so `require` accepts them. Using a class that this library lacks is an error.
  LIBRARIES = %w[base64 csv date digest English erb etc fileutils find getoptlong io ipaddr json log4r logger mkmf net open-uri open3 openssl optparse
                 ostruct pathname pp rbconfig resolv rubygems securerandom set shellwords socket stringio tempfile time timeout tmpdir uri vagrant yaml]
  class << self
    attr_accessor :reserves_stdout

    def execute(command, output = reserves_stdout ? 'stderr' : nil, captures_errors = false)
      environment = command[0].is_a?(Hash) ? ENV.merge(command.shift) : ENV
      options = command.last.is_a?(Hash) ? command.pop : {}
      command = ['/bin/sh', '-c', command[0]] if command.size == 1
      options.each do |option, path|
        script = { chdir: 'cd "$0" && exec "$@"', out: 'exec "$@" >"$0"', err: 'exec "$@" 2>"$0"', %i[out err] => 'exec "$@" >"$0" 2>&1' }[option]
        fatal("the option #{option} of a command is not supported") unless script && !path.is_a?(Symbol)
        command = ['/bin/sh', '-c', script, path, *command]
      end
      status, *streams = spawn(command[0], command.drop(1), environment.compact, output, captures_errors)
      $? = Process::Status.new(status)
      streams
    end
  end
end

ENV = System.environment
ARGV = []
RUBY_VERSION, RUBY_PLATFORM = '3.1.2', "#{System.architecture}-linux-gnu"
$: = $LOAD_PATH = []
$LOADED_FEATURES, $0, $/ = [], 'vagrant', "\n"

def puts(*items) = $stdout.puts(*items)
def print(*items) = $stdout.print(*items)
def printf(*arguments) = print(format(*arguments))
def p(*items) = (puts items.map(&:inspect); items[0])
alias pp p
def warn(*items) = $stderr.puts(*items)
def gets = $stdin.gets
def open(*arguments, &block) = File.open(*arguments, &block)
def `(command) = System.execute([command], 'capture')[0]
def system(*command) = (System.execute(command); $?.exitstatus == 127 ? nil : $?.success?)
def exec(*command) = (System.execute(command); exit $?.exitstatus)
def __dir__ = File.dirname(File.expand_path(System.location.rpartition(':')[0]))
def require_relative(name) = require(File.expand_path(name, __dir__))
def Pathname(path) = Pathname.new(path)
def URI(uri) = uri.is_a?(URI::Generic) ? uri : URI.parse(uri)

def load(path)
  raise LoadError, "cannot load such file -- #{path}" unless File.file?(path)
  System.run(System.read_source(path), path)
  true
end

def require(name)
  name = name.to_s
  return System.load_standard_library || true if System::LIBRARIES.include?(name.split('/')[0])
  bases = name.start_with?('/', './', '../', '~') ? [Dir.pwd] : $LOAD_PATH
  path = bases.map { |base| File.expand_path("#{name.delete_suffix('.rb')}.rb", base) }.find { |file| File.file?(file) }
  raise LoadError, "cannot load such file -- #{name}" unless path
  !$LOADED_FEATURES.include?(path) && $LOADED_FEATURES.push(path) && load(path)
end

module JSON
  ParserError = JSONParserError
  class << self
    def parse(text, symbolize_names: false) = System.parse_json(text).then { |data| symbolize_names ? symbolize(data) : data }
    def load(source) = parse(source.respond_to?(:read) ? source.read : source)

    def symbolize(data)
      return data.map { |item| symbolize(item) } if data.is_a?(Array)
      data.is_a?(Hash) ? data.to_h { |key, value| [key.to_sym, symbolize(value)] } : data
    end

    def generate(data)
      return 'null' if data.nil?
      return "{#{data.map { |key, value| "#{System.quote_json(key.to_s)}:#{generate(value)}" }.join(',')}}" if data.is_a?(Hash)
      return "[#{data.map { |item| generate(item) }.join(',')}]" if data.is_a?(Array)
      data.is_a?(Numeric) || data == true || data == false ? data.to_s : System.quote_json(data.to_s)
    end
    alias dump generate

    def pretty_generate(data, indent = "\n")
      return generate(data) unless (data.is_a?(Hash) || data.is_a?(Array)) && !data.empty?
      inner = "#{indent}  "
      return "[#{inner}#{data.map { |item| pretty_generate(item, inner) }.join(",#{inner}")}#{indent}]" if data.is_a?(Array)
      "{#{inner}#{data.map { |key, value| "#{generate(key.to_s)}: #{pretty_generate(value, inner)}" }.join(",#{inner}")}#{indent}}"
    end
  end
end

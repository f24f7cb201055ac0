# The objects that a Vagrantfile's blocks receive. Each only records; merge.rb combines them.

# Files patch Vagrant's own classes to work around its bugs. Such patches land in empty modules.
module VagrantPlugins
  module ProviderVirtualBox
    module Action; end
    module Driver; end
  end
end

module Vagrant
  VERSION = '2.4.9'
  DEFAULT_SERVER_URL = 'https://vagrantcloud.com'.freeze
  BLOCKS = []
  # Plugins that Vagrantfiles configure, by the name of their section.
  PLUGINS = %w[vbguest hostmanager hostsupdater goodhosts disksize cache proxy apt_proxy yum_proxy omnibus berkshelf librarian_chef bindfs dns landrush
               timezone env auto_network reload persistent_storage registration puppet_install notify_forwarder winnfsd gatling]

  def self.configure(version, &block)
    System.fatal('only the configuration versions "1" and "2" exist') unless %w[1 2].include?(version.to_s)
    BLOCKS << (version.to_s == '1' ? RootV1.wrap(block) : block)
  end

  def self.require_version(*constraints)
    return if Gem::Requirement.new(*constraints).satisfied_by?(Gem::Version.new(VERSION))
    raise "this Vagrantfile requires Vagrant #{constraints.join(', ')}, and isopod implements #{VERSION}"
  end

  def self.version?(*constraints) = Gem::Requirement.new(*constraints).satisfied_by?(Gem::Version.new(VERSION))
  # Many files install or demand these unless they are reported as present.
  def self.installed_plugins = ENV.fetch('ISOPOD_DEVBOX_PLUGINS', 'vagrant-vbguest vagrant-hostmanager vagrant-hosts vagrant-hostsupdater vagrant-disksize vagrant-reload vagrant-env').split
  System::LIBRARIES.concat(installed_plugins)
  def self.has_plugin?(name, *) = installed_plugins.include?(name)
  def self.user_data_path = Pathname.new(File.expand_path(ENV['VAGRANT_HOME'] || '~/.vagrant.d'))
  def self.plugin(*) = System.fatal('plugins defined in a Vagrantfile are not supported')

  module Plugin
    module Manager
      def self.instance = self
      def self.installed_plugins = Vagrant.installed_plugins.to_h { |name| [name, {}] }
      def self.install_plugin(name, *) = System.fatal("plugins cannot be installed: list #{name} in ISOPOD_DEVBOX_PLUGINS to run without it")
    end
  end

  module Errors
    class VagrantError < StandardError; end
  end

  module Util
    module Which
      def self.which(name) = ENV['PATH'].split(':').map { |folder| File.join(folder, name) }.find { |path| File.executable?(path) }
    end

    module Platform
      %w[windows? darwin? cygwin? msys? wsl? bsd? terminal_supports_colors?].each { |name| define_singleton_method(name) { false } }
      def self.linux? = true
      def self.fs_case_sensitive? = true
      def self.systemd? = File.directory?('/run/systemd/system')
      def self.platform = 'linux-gnu'
    end
  end

  module UI
    class Colored
      %w[info warn error success detail output].each { |name| define_method(name) { |text, *| $stderr.puts text } }
    end
    Basic = Prefixed = Colored
  end

  # Values by name, and a log of all other calls.
  class Settings
    attr_reader :__values, :__calls, :__places
    def initialize = (@__values, @__calls, @__places = {}, [], {})
    def __set(options) = tap { options.each { |name, value| send("#{name}=", value) } }

    def method_missing(name, *arguments, &block)
      name = name.to_s
      if name.end_with?('=')
        @__places[name.chop] = System.location
        @__calls << [name, arguments]
        @__values[name.chop] = arguments[0]
      elsif arguments.empty? && !block
        @__values.fetch(name) { Settings.new }
      else
        @__places[name] = System.location
        @__calls << [name, arguments, block]
      end
    end
  end

  # The vagrant-env plugin: variables from `.env` files, which do not replace those already set.
  class Dotenv < Settings
    def enable(*files) = load(*files)

    def load(*files)
      paths = (files.empty? ? ['.env'] : files).map { |file| File.expand_path(file, Vagrant.project_root) }
      paths.select { |path| File.file?(path) }.flat_map { |path| File.readlines(path, chomp: true) }.each do |line|
        match = line.match(/\A\s*(?:export\s+)?([\w.]+)\s*(?:=|:\s)\s*(?:'([^']*)'|"((?:\\.|[^"])*)"|([^#]*))/)
        next unless match
        value = match[3]&.gsub(/\\([^$])/) { $1 == 'n' ? "\n" : $1 } || match[4]&.strip
        ENV[match[1]] ||= match[2] || value.gsub(/(\\)?(\$\{?(\w+)\}?)/) { $1 ? $2 : ENV[$3].to_s }
      end
    end
  end

  class Vm < Settings
    attr_reader :__networks, :__folders, :__provisioners, :__providers, :__machines
    def initialize = (super; @__networks, @__folders, @__provisioners, @__providers, @__machines = {}, {}, [], [], [])
    def host_name=(name)
      self.hostname = name
    end
    def hostname = @__values['hostname']
    def box = @__values['box']
    def provider(name, &block) = @__providers << [name.to_s, block]
    def define(name, options = nil, &block) = @__machines << [name.to_s, (options || {}).dup, block]

    def network(type, **options)
      options[:protocol] ||= 'tcp'
      options[:id] ||= "#{options[:host_ip]}#{options[:protocol]}#{options[:host]}" if type.to_s == 'forwarded_port'
      key = [type.to_s, options[:id]&.to_s || Object.new]
      @__networks[key] = @__networks.fetch(key, {}).merge(options)
    end

    def synced_folder(hostpath, guestpath, options = nil)
      guestpath, options = nil, guestpath if guestpath.is_a?(Hash)
      options = { disabled: false }.merge(options || {}, hostpath: hostpath)
      options[:type] = 'nfs' if options.delete(:nfs)
      options[:guestpath] = guestpath.to_s.delete_suffix('/') if guestpath
      @__folders[options.delete(:name) || guestpath] = @__folders.fetch(options[:guestpath], {}).merge(options)
    end

    def provision(first, **options)
      name = first.to_s if options.key?(:type)
      entry = name && @__provisioners.find { |other| other[:name] == name }
      @__provisioners << entry = { name: name, type: options.fetch(:type, first).to_s, settings: Settings.new, location: System.location } unless entry
      entry.merge!(options.slice(:run, :preserve_order, :before, :after))
      entry[:settings].__set(options.except(:type, :run, :preserve_order, :before, :after, :communicator_required))
      yield entry[:settings] if block_given?
    end
  end

  class Triggers
    attr_reader :entries
    def initialize = @entries = []

    %w[before after].each do |stage|
      define_method(stage) do |*commands, **options, &block|
        commands.flatten.each do |command|
          trigger = Settings.new
          block&.call(trigger)
          values = trigger.__set(options).__values
          only_on = Array(values['only_on'])
          ruby = values['ruby'] || trigger.__calls.find { |name, _| name == 'ruby' }&.last
          @entries << values.except('only_on').merge('stage' => stage, 'command' => command, 'ruby' => ruby, 'only_on' => only_on)
        end
      end
    end
  end

  class Root
    attr_reader :vm, :trigger, :__sections
    def initialize = (@vm, @trigger, @__sections = Vm.new, Triggers.new, {})
    def method_missing(name, *) = (@__sections[name.to_s] ||= [(name.to_s == 'env' ? Dotenv : Settings).new, System.location])[0]
  end
end

# Prints, for each directory named, the machines as Debian's vagrant merges them: one line of JSON
# in the form of `isopod devbox config --format json`, or null if vagrant refuses the file.
require 'json'
require 'vagrant'

def resource(provider, flag)
  pairs = provider.customizations.flat_map { |_, command| command.each_cons(2).to_a }
  pairs.reverse.assoc(flag)&.last&.to_s&.slice(/\d+/)&.to_i
end

def provisioner(entry)
  { type: entry.type, name: entry.name, run: entry.run, options: entry.config.instance_variables_hash.reject { |name, _| name.start_with?('_') } }
end

def machine(file, name, options)
  vm = file.machine_config(name, :virtualbox, nil, nil, false)[:config].vm
  provider = vm.get_provider_config(:virtualbox)
  { name: name, primary: !!options[:primary], autostart: !!options.fetch(:autostart, true), box: vm.box, hostname: vm.hostname,
    networks: vm.networks.map { |type, values| { type: type, options: values.reject { |key, value| key == :id && value.to_s.size == 36 } } },
    synced_folders: vm.synced_folders.values.map { |it| { hostpath: it[:hostpath], guestpath: it[:guestpath], disabled: !!it[:disabled] } },
    provisioners: vm.provisioners.map { |entry| provisioner(entry) },
    provider: { memory: resource(provider, '--memory'), cpus: resource(provider, '--cpus') } }
end

result = $stdout.dup
$stdout.reopen($stderr)
# Loading vagrant's configuration classes takes seconds, so it happens once, before the forks.
plugins = Vagrant.plugin('2').manager
[plugins.config, plugins.provider_configs, plugins.provisioner_configs, plugins.provisioners].each(&:to_hash)
ARGV.dup.each do |directory|
  Process.wait(fork do
    Dir.chdir(directory)
    ARGV.replace(%w[config])
    file = Vagrant::Environment.new(cwd: directory).vagrantfile
    result.puts JSON.generate(machines: file.machine_names_and_options.map { |name, options| machine(file, name, options) })
  rescue Exception => e
    warn "#{directory}: #{e.message}"
    result.puts 'null'
  ensure
    result.flush
  end)
end

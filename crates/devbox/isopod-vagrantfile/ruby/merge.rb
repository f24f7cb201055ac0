# Runs the recorded blocks in Vagrant's order, and merges their settings into plain data.
module Vagrant
  ROOTS = {}
  CALLBACKS = []
  CHEF_FOLDERS = %w[cookbooks_path data_bags_path environments_path nodes_path roles_path]
  ANSIBLE_ALIASES = { 'sudo' => 'become', 'sudo_user' => 'become_user', 'ask_sudo_pass' => 'ask_become_pass' }

  class << self
    attr_accessor :project_root

    # Loads a Vagrantfile and runs its `configure` blocks, once.
    def roots(path)
      ROOTS[path] ||= begin
        load path
        BLOCKS.shift(BLOCKS.size).map { |block| Root.new.tap(&block) }
      end
    end

    def machines(files)
      self.project_root = File.dirname(files.last) if files.last
      definitions = files.flat_map { |path| roots(path) }.flat_map { |root| root.vm.__machines }.group_by(&:first)
      definitions.empty? ? { 'default' => [] } : definitions
    end

    # `providers` are the names whose blocks apply, weakest first.
    def describe(files, box_files, name, providers)
      # All `define` blocks run first, as in Vagrant: some files change the outer `config` in them.
      all = machines(files).each { |other, parts| ROOTS[[other]] ||= parts.filter_map { |_, _, block| block && Root.new.tap(&block) } }
      definitions, own = all.fetch(name), ROOTS[[name]]
      layers = (box_files + files).flat_map { |path| roots(path) } + own
      declared = layers.flat_map { |root| root.vm.__providers }
      provider = Settings.new
      # A file that configures several providers is read as the first one that we can stand in for.
      # Many boxes configure them all, which must not hide the project's own block.
      own_blocks = (files.flat_map { |path| roots(path) } + own).flat_map { |root| root.vm.__providers }
      chosen = providers.find { |wanted| own_blocks.assoc(wanted) } || providers.find { |wanted| declared.assoc(wanted) } || providers[0]
      declared.each do |provider_name, block|
        next unless block && provider_name == chosen
        override = Root.new
        block.call(provider, override)
        layers += [override] if block.arity == 2
      end
      options = definitions.inject({}) { |all, (_, more)| all.merge(more) }
      JSON.generate(merge(layers, name).merge(name: name, primary: !!options[:primary], autostart: !!options.fetch(:autostart, true),
                                              provider_name: chosen, provider: plain(provider), declared_providers: declared.map(&:first)))
    end

    def plain(*settings)
      { values: {}.merge(*settings.map(&:__values)), places: {}.merge(*settings.map(&:__places)), calls: settings.flat_map(&:__calls).map { |call| call.first(2) } }
    end

    def merge(layers, name)
      vms = layers.map(&:vm)
      sections = layers.flat_map { |root| root.__sections.to_a }.group_by(&:first)
      sections = sections.transform_values { |parts| plain(*parts.map { |_, (settings)| settings }).merge(location: parts[0][1][1]) }
      { vm: plain(*vms), sections: sections.except(*PLUGINS), plugins: sections.slice(*PLUGINS), networks: networks(vms), synced_folders: folders(vms),
        provisioners: provisioners(vms), triggers: triggers(layers, name) }
    end

    def networks(vms)
      all = {}.merge(*vms.map(&:__networks))
      communicator = vms.filter_map { |vm| vm.__values['communicator'] }.last
      defaults = communicator.to_s == 'winrm' ? [['winrm', 5985, 55985], ['winrm-ssl', 5986, 55986]] : []
      (defaults + [['ssh', 22, 2222]]).each do |id, guest, host|
        all[['forwarded_port', id]] ||= { guest: guest, host: host, host_ip: '127.0.0.1', id: id, auto_correct: true, protocol: 'tcp' }
      end
      all.map do |(type), options|
        ports = type == 'forwarded_port' ? options.slice(:guest, :host).compact.transform_values(&:to_i) : {}
        { type: type, options: options.merge(ports) }
      end
    end

    def folders(vms)
      all = {}.merge(*vms.map(&:__folders)) { |_, earlier, later| earlier.merge(later) }
      all['/vagrant'] ||= { hostpath: '.', guestpath: '/vagrant', disabled: false } if all.values.none? { |folder| folder[:hostpath] == '.' }
      allowed = vms.filter_map { |vm| vm.__values['allowed_synced_folder_types'] }.last
      default = Array(allowed)[0].to_s == 'rsync' ? { type: 'rsync' } : {}
      all.values.map { |folder| default.merge(folder, disabled: !!folder[:disabled]) }
    end

    def provisioners(vms)
      merged = vms.flat_map(&:__provisioners).each_with_object([]) do |entry, list|
        index = entry[:name] && list.index { |other| other[:name] == entry[:name] }
        earlier = index ? list.delete_at(index) : { layers: [] }
        list.insert(index && entry[:preserve_order] ? index : -1, entry.merge(run: entry[:run] || earlier[:run], layers: earlier[:layers] + [entry[:settings]]))
      end
      ordered(merged).map do |entry|
        settings = plain(*entry[:layers])
        aliases = entry[:type].start_with?('ansible') ? ANSIBLE_ALIASES : {}
        settings[:values] = settings[:values].to_h { |name, value| [aliases.fetch(name, name), located(entry[:type], name, value)] }
        entry.slice(:name, :type, :run, :location).merge(settings: settings)
      end
    end

    # Puppet's and Chef's folders are pairs of a side and a path. A bare path is on the host.
    def located(type, name, value)
      pair = proc { |path| path.is_a?(Array) ? path : [:host, path] }
      return pair.call(value) if type == 'puppet' && %w[environment_path manifests_path].include?(name)
      return value unless %w[chef_solo chef_zero].include?(type) && CHEF_FOLDERS.include?(name)
      paths = value.is_a?(Array) && !value.first.is_a?(Symbol) ? value : [value]
      paths.compact.map { |path| pair.call(path) }
    end

    # Applies `before` and `after`, which name another provisioner, `:each` or `:all`.
    def ordered(entries)
      placed, list = entries.partition { |entry| entry[:before] || entry[:after] }
      around = proc { |side, scope| placed.select { |entry| entry[side] == scope } }
      placed.reject { |entry| %i[each all].include?(entry[:before] || entry[:after]) }.each do |entry|
        anchor = (entry[:before] || entry[:after]).to_s
        index = list.index { |other| other[:name] == anchor }
        raise "the provisioner at #{entry[:location]} is placed next to `#{anchor}`, which does not exist" unless index
        list.insert(entry[:before] ? index : index + 1, entry)
      end
      list = list.flat_map { |entry| around.call(:before, :each) + [entry] + around.call(:after, :each) }
      around.call(:before, :all) + list + around.call(:after, :all)
    end

    def triggers(layers, name)
      all = layers.flat_map { |root| root.trigger.entries }
      all.select { |entry| entry['only_on'].empty? || entry['only_on'].any? { |pattern| name.match?(pattern.is_a?(Regexp) ? pattern : pattern.to_s) } }
         .map { |entry| entry.except('only_on').merge('ruby' => entry['ruby'] && CALLBACKS.push(entry['ruby']).size - 1) }
    end

    def call_back(index, facts)
      environment = OpenStruct.new(ui: UI::Colored.new, root_path: Pathname.new(project_root || '.'))
      state = facts['state'] && OpenStruct.new(id: facts['state'].to_sym, short_description: facts['state'].tr('_', ' '))
      ssh_info = facts['ssh_info']&.transform_keys(&:to_sym)
      machine = OpenStruct.new(name: facts['name'].to_sym, id: facts['id'], state: state, provider_name: facts['provider_name']&.to_sym,
                               ssh_info: ssh_info, ui: environment.ui, env: environment)
      CALLBACKS[index].call(environment, machine)
    end
  end
end

Vagrant.configure("2") do |config|
  config.vm.box = "rehearsal-HASH"
  config.vm.box_url = "host.box"
  config.vm.boot_timeout = 1800
  config.vm.provision "ignition", path: "machines.ign"

  %w[NAMES].each_with_index do |name, index|
    config.vm.define name do |machine|
      machine.vm.hostname = name
      machine.vm.provider("libvirt") { |settings| settings.memory = 2048 }
      machine.vm.network "private_network", ip: "192.168.57.#{11 + index}"
      machine.vm.network "forwarded_port", id: "ssh", guest: 22, host: 2301 + index, auto_correct: true
      machine.vm.network "forwarded_port", guest: 80, host: 8081 + index, auto_correct: true
      machine.vm.network "forwarded_port", guest: 443, host: 8441 + index, auto_correct: true
    end
  end
end

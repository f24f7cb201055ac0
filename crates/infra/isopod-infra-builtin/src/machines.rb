# Written by `isopod infra`. Each JSON file beside this one describes an isopod_machine.
require "json"

Vagrant.configure("2") do |config|
  config.vm.synced_folder ".", "/vagrant", disabled: true
  Dir.glob(File.join(__dir__, "*.json")).sort.each do |file|
    machine = JSON.parse(File.read(file))
    raise "#{file} was written by a newer isopod" unless machine["format"] == 1
    config.vm.define machine["name"] do |node|
      node.vm.hostname = machine["name"]
      node.vm.box = machine["box"]
      node.vm.box_url = machine["box_url"] if machine["box_url"]
      node.vm.provider "virtualbox" do |hardware|
        hardware.memory = machine["memory"] if machine["memory"]
        hardware.cpus = machine["cpus"] if machine["cpus"]
      end
      node.vm.network "private_network", ip: machine["address"] if machine["address"]
      machine["ports"].each do |host, guest|
        node.vm.network "forwarded_port", host: host, guest: guest
      end
      node.vm.provision "ignition", inline: machine["ignition"] if machine["ignition"]
      if machine["cluster_server"]
        node.vm.provision "cluster", server: machine["cluster_server"], role: machine["cluster_role"]
      end
    end
  end
end

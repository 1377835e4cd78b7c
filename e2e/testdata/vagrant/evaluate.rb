# Loads the Vagrantfile in the working directory with Vagrant's own library, and
# prints each machine's settings as JSON. It runs the triggers of `vagrant up`
# with a fake machine.
#
# Arguments: the provider, and the machine's answer to `uname -m`.

require "json"
require "vagrant"

provider, architecture = ARGV[0].to_sym, ARGV[1]

Shell = Struct.new(:output) do
  def sudo(_command)
    output.scan(/.{1,7}/m) { |chunk| yield :stdout, chunk }
    yield :stderr, "sudo: unable to resolve host\n"
  end
end
FakeMachine = Struct.new(:name, :provider_name, :data_dir, :communicate)

env = Vagrant::Environment.new
machines = env.vagrantfile.machine_names.map do |name|
  config = env.vagrantfile.machine_config(name, provider, env.boxes, nil, false)[:config]
  dir = env.local_data_path.join("machines", name.to_s, provider.to_s)
  machine = FakeMachine.new(name, provider, dir, Shell.new("#{architecture}\nssh-ed25519 KEY-OF-#{name} root@box\n"))

  config.trigger.before_triggers.each { |trigger| trigger.ruby_block.call(env, machine) }
  dir.mkpath
  %w[id private_key].each { |file| dir.join(file).write("") }
  config.trigger.after_triggers.each { |trigger| trigger.ruby_block.call(env, machine) }

  network = config.vm.networks.assoc(:private_network).last
  { name: name, address: network[:ip], box: config.vm.box, url: Array(config.vm.box_url).join }
end
puts JSON.generate(machines)

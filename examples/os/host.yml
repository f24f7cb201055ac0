# The container host OS. `isopod host build` adds isopod and the host's units to this system.
kernel:
  image: isopod/kernel:host
  cmdline: console=ttyS0 quiet no_timer_check
init:
  - isopod/init
  - isopod/toolbox
files:
  # The key from `isopod host keygen signing`, if there is one. Hosts accept releases that it signs.
  - path: etc/isopod/update-keys/signing.pub
    source: signing.pub
    optional: true

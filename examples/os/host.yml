# The container host OS. `isopod host build` adds isopod and the host's units to this system.
kernel:
  image: isopod/kernel
  cmdline: console=ttyS0 quiet
init:
  - isopod/init
  - isopod/toolbox

# A kernel, init, DHCP, and a root shell on the console.
kernel:
  image: isopod/kernel
  cmdline: console=ttyS0 quiet
init:
  - isopod/init
  - isopod/toolbox
files:
  - path: etc/isopod/units/shell.json
    contents: |
      {"name": "shell", "start": [{"args": ["/bin/sh", "-l"]}], "output": "terminal",
       "restart": "always", "stopSignal": 1, "after": ["network"]}

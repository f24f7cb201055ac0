# command -v, type and hash find an applet only through a link; it runs without one
$ ash -c 'PATH=/nowhere; command -v dpkg || type rpm >/dev/null || hash dpkg 2>/dev/null || basename /none'
none
~ busybox: prefers its applets to PATH
~ gnu: has no applets

# command -v reports a write error
$ ash -c 'command -v cd >/dev/full; echo $?' 2>/dev/null
1

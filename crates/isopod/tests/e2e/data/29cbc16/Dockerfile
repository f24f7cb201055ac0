FROM base:1
RUN ["/tool", "write", "/built", "by a build step"]

ENV PORT={{.port}}
EXPOSE {{.port}}
CMD {{exec (or .web (index .services 0).command)}}

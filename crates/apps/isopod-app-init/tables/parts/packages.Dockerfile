RUN apt-get update \
    && apt-get install -y --no-install-recommends {{join .packages " "}} \
    && rm -rf /var/lib/apt/lists/*

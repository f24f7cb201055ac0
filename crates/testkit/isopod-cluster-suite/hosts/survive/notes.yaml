name: notes
x-isopod: {copies: 2}
services:
  notes:
    image: shop-base
    restart: always
    command: [python3, /notes.py]
    stop_grace_period: 1s
    ports: ["8000:8000"]
    volumes: [./data:/data, ./notes.py:/notes.py:ro]

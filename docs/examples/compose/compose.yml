# The site before lsnode, for which the override files in this directory are written. Keep your own compose.yml.
services:
  app:
    image: registry.example.com/app:1
    restart: unless-stopped
    ports:
      - "80:8080"
    volumes:
      - ./data:/data

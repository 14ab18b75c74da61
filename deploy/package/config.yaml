# Tidepool's configuration. Every key, with its default, is in /usr/share/doc/tidepool/config.yaml.
# Check it with: tidepool config check. Then: systemctl restart tidepool

# Address for clients. ":5000" is every address; then everyone who reaches it may pull.
listen: 127.0.0.1:5000

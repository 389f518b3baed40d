#!/bin/sh
# Creates random passwords, a token and a self-signed certificate for compose.yaml in secrets/. Keeps existing secrets.
set -eu
cd "$(dirname "$0")"
if [ -f secrets/token ]; then
  echo "$PWD/secrets exists and was not changed."
  exit 0
fi
if [ -e secrets ]; then
  echo "$PWD/secrets has no token, perhaps because Compose ran first. Remove that directory, and try again." >&2
  exit 1
fi

# Compose mounts each file with its mode, and the containers run as other users. The private directory protects them.
umask 022
folder=$(mktemp -d "$PWD/secrets.XXXXXX")
trap 'rm -rf "$folder"' EXIT
cd "$folder"
for name in token s3_key valkey_password; do openssl rand -hex -out "$name" 24; done
echo "$(cat token) scopes=read,write,admin,metrics" > tokens
echo "requirepass $(cat valkey_password)" > valkey_config
cat > s3_config << END
{"identities": [{"name": "ragfs", "actions": ["Admin"],
                 "credentials": [{"accessKey": "ragfs", "secretKey": "$(cat s3_key)"}]}]}
END
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=ragfs \
  -addext subjectAltName=DNS:localhost,DNS:ragfs-1,DNS:ragfs-2,IP:127.0.0.1 -keyout tls_key -out tls_certificate
chmod 644 ./*
cd ..
mv "$folder" secrets
echo "Created $PWD/secrets. The token is in secrets/token."

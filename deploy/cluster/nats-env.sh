#!/bin/sh
# Prints the variables for nats.conf and trunkline.json, with new passwords. Run it once, and give all machines the output.
set -eu
# A password begins with a letter, so that NATS does not read it as a number.
client="p$(openssl rand -hex 32)"
route="p$(openssl rand -hex 32)"
cat <<END
NATS_PASSWORD=$client
NATS_ROUTE_PASSWORD=$route
NATS_ROUTES='["nats://route:$route@nats1:6222", "nats://route:$route@nats2:6222", "nats://route:$route@nats3:6222"]'
END

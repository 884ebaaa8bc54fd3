#!/bin/sh
# Writes the archive of a format version with the binary that introduced the format. Usage: write.sh ROADSTEAD ARCHIVE.tar.gz
set -eu
roadstead=$(realpath "$1")
archive=$(realpath -m "$2")
work=$(mktemp -d)
process=
trap '[ -z "$process" ] || kill "$process"; rm -rf "$work"' EXIT
cd "$work"
export NO_COLOR=1 ROADSTEAD_LOG=error

stop() {
  kill "$process"
  wait "$process" || true
  process=
}

# Repeats a command until it succeeds.
retry() {
  tries=0
  until "$@" > retry.log 2>&1; do
    tries=$((tries + 1))
    [ "$tries" -lt 300 ] || { cat retry.log >&2; exit 1; }
    sleep 0.2
  done
}

has_spare() {
  "$roadstead" get spares 2>&1 | grep -q '1 of 1 ready'
}

# Writes what a later version must return.
expect() {
  mkdir -p "expected/$1"
  for kind in tenants clusters pools classes policy windows; do
    "$roadstead" get $kind -o json > "expected/$1/$kind.json"
  done
  "$roadstead" admin status -o json > "expected/$1/status.json"
  "$roadstead" token list -o json > "expected/$1/tokens.json"
  "$roadstead" get usage --label life=over -o json > "expected/$1/usage.json"
}

# Deletes the tenant `rival` with the caller's own request key `order-1001`. No command takes a key, so this is ReleaseTenant in gRPC.
delete_with_own_key() {
  printf '\0\0\0\0\023\012\012order-1001\022\005rival' |
    curl -sS --noproxy '*' --connect-to "::$client" --cacert "$ROADSTEAD_CA" --cert "$ROADSTEAD_CERT" --key "$ROADSTEAD_KEY" \
      -H 'content-type: application/grpc' --data-binary @- -D headers.txt -o /dev/null \
      https://replica.roadstead/roadstead.v1.PlacementService/ReleaseTenant
  grep -q '^grpc-status: 0' headers.txt
}

# A `dev` folder: a running, a hibernated, a cloned, a deleted and a moved tenant, and one that took a spare, each with a file.
# A purged tenant leaves only its usage.
"$roadstead" dev --data dev --replicas 1 --clusters 2 > dev.log 2>&1 &
process=$!
export ROADSTEAD_CONFIG="$work/dev/config.yaml"
retry grep -q 'Ctrl-C' dev.log
for tenant in running hibernated deleted moved; do
  "$roadstead" place $tenant --owner acme --class shop-small@1.0.0 --label plan=pro --wait
  echo "written by $tenant" > "$(echo dev/clusters/*/tenants/*"$tenant"*/volumes/data)/note"
done
"$roadstead" place purged --owner acme --class shop-small@1.0.0 --label life=over --wait
"$roadstead" delete tenant purged --purge --wait
"$roadstead" get class shop-small@1.0.0 -o yaml | sed 's/^  name: shop-small/  name: trial/; s|^spec:$|&\n  spares: 1\n  personalise: [Deployment/web]|' > trial.yaml
"$roadstead" apply -f trial.yaml
retry has_spare
"$roadstead" place taken --owner acme --class trial@1.0.0 --wait
echo "written by taken" > "$(echo dev/clusters/*/tenants/"$("$roadstead" get tenant taken -o yaml | sed -n 's/^  namespace: //p')"/volumes/data)/note"
"$roadstead" hibernate hibernated --wait
"$roadstead" get tenant hibernated -o yaml | sed 's/^spec:$/&\n  backup: {store: local, every: 24h, verify: 300d}/' | "$roadstead" apply -f -
"$roadstead" backup hibernated --watch
"$roadstead" backup verify hibernated
"$roadstead" clone hibernated cloned --wait
"$roadstead" wake cloned --wait
echo "written by cloned" > "$(echo dev/clusters/*/tenants/*cloned*/volumes/data)/note"
"$roadstead" backup cloned --watch
"$roadstead" get tenant cloned -o json | jq 'del(.spec.backup)' | "$roadstead" apply -f -
"$roadstead" delete tenant deleted --wait
retry "$roadstead" move moved --soak 30d --watch
retry has_spare
"$roadstead" get store local -o json | jq '.metadata = {name: "bucket"} | .spec.location = "s3:s3.example/tenants"' | "$roadstead" apply -f -
printf 'AWS_ACCESS_KEY_ID=example\nAWS_SECRET_ACCESS_KEY=example\n' > bucket.env
"$roadstead" secret set store/bucket --from-env-file bucket.env
expect dev
"$roadstead" get store bucket -o json > expected/dev/bucket.json
stop

# The data folder of a replica with each log backend: a snapshot and later log entries, with the fleet of the examples.
"$roadstead" pki init --dir pki
for role in 'replica r1' 'issuer r1' 'admin me'; do
  "$roadstead" pki issue $role --dir pki
done
unset ROADSTEAD_CONFIG
client=127.0.0.1:17420 peer=127.0.0.1:17421
export ROADSTEAD_SERVER=$client ROADSTEAD_CA=pki/ca-bundle.crt ROADSTEAD_CERT=pki/admin-me.crt ROADSTEAD_KEY=pki/admin-me.key
# The test undeletes `rival`, so it must not be in the cluster that is forgotten.
cp -r dev/examples examples
sed -i '/name: rival}/,/constraints:/s/constraints:/&\n    cluster: own-par-1/' examples/tenants.yaml
for log in sled redb; do
  "$roadstead" server init --data $log --log $log --client-address $client --peer-address $peer
  "$roadstead" server run --data $log --listen-client $client --listen-peer $peer --no-probes --snapshot-every 30 \
    --cert pki/replica-r1.crt --key pki/replica-r1.key --ca pki/ca-bundle.crt --crl pki/crl.pem \
    --issuer-cert pki/issuer-r1.crt --issuer-key pki/issuer-r1.key &
  process=$!
  retry "$roadstead" get policy
  "$roadstead" apply -f examples -f trial.yaml
  "$roadstead" get tenant acme -o yaml | sed 's/^spec:$/&\n  sleep: {after: 1h}/' | "$roadstead" apply -f -
  "$roadstead" place purged --owner acme --class shop-small@1.0.0 --cluster own-ams-1 --label life=over
  "$roadstead" token create signup --owner acme > /dev/null
  "$roadstead" hibernate acme
  delete_with_own_key
  # No agent reports here. The tenant is gone when its cluster is forgotten.
  "$roadstead" delete tenant purged --purge
  # A restore into a new group continues at that group's time, and must keep this month for as long as the authority is valid.
  "$roadstead" get policy/default -o json | jq '.spec.usageMonths = 120' | "$roadstead" apply -f -
  "$roadstead" get cluster own-fra-2 -o json | jq '.spec.agent = {otherStorage: "gp3"}' | "$roadstead" apply -f -
  "$roadstead" cordon own-fra-2
  "$roadstead" join own-fra-1 > /dev/null
  "$roadstead" place waiting --owner acme --class warehouse@1.1.0 --region nowhere --label plan=trial
  "$roadstead" apply -f - <<DOCUMENTS
{apiVersion: roadstead.dev/v1, kind: MaintenanceWindow, metadata: {name: nights}, spec: {times: ['22:00-04:00 Europe/Berlin'], tenants: [acme]}}
---
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: rented}
spec:
  kind: burst
  order: 90
  sleepShare: 20
  cloud:
    prices: {currency: EUR, nodeHour: 0.77, clusterHour: 0.1}
    quota: {clusters: 2, nodes: 40}
    node: {cpu: 16, memory: 60Gi, storage: 500Gi}
    forecastOnly: true
    cluster: {provider: model, region: north}
    template: {model: {}}
DOCUMENTS
  "$roadstead" forget own-ams-1 --i-know
  "$roadstead" plan failover own-fra-1
  expect $log
  "$roadstead" admin backup -o $log.backup
  stop
done

tar -czf "$archive" dev sled redb sled.backup expected

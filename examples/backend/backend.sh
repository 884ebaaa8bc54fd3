#!/bin/bash
# Runs a customer's whole life with curl and jq: bash backend.sh NAME OWNER. Reads ROADSTEAD_PORTAL and ROADSTEAD_TOKEN.
set -euo pipefail
shopt -s inherit_errexit
name=${1:?the name of the tenant} owner=${2:?the owner} run=$(date +%s%N) step=0 answer=$(mktemp)
trap 'rm "$answer"' EXIT

# call METHOD BODY [REVISION]: prints the answer. jq builds the body, so that names stay text. curl repeats the same body after 429 or 5xx.
call() {
  local body
  body=$(jq -n --arg name "$name" --arg owner "$owner" --argjson revision "${3:-null}" "$2")
  curl -sS --fail-with-body --retry 5 --retry-connrefused -o "$answer" -d "$body" -H "Authorization: Bearer $ROADSTEAD_TOKEN" \
    "$ROADSTEAD_PORTAL/v1/$1" || { cat "$answer" >&2; exit 1; }
  cat "$answer"
}

# change METHOD BODY [GOAL]: makes a change, and waits until it is carried out. With its request id, a retry has no second effect.
change() {
  local revision verdict
  step=$((step + 1))
  revision=$(call "$1" "$2 + {requestId: \"$run-$step\"}" | jq '.revision // .tenant.revision')
  verdict=$(call WaitTenants "{names: [\$name], \$revision, goal: \"${3:-GOAL_UNSPECIFIED}\", timeout: \"300s\"}" "$revision")
  [ "$(jq -r .result <<<"$verdict")" = RESULT_REACHED ] || { echo "$1: $verdict" >&2; exit 1; }
}

# visit [OPTIONS]: what the customer sees and does.
visit() { curl -fsS -H "Password: $password" "$@" "$url"; }
state() { call GetTenant '{$name}' | jq -r .tenant.status.state; }

change PlaceTenant '{$name, spec: {$owner, class: "notes", labels: {plan: "trial"}}}'
url=$(call GetAddresses '{$name}' | jq -r '.urls[0]')
password=$(call GetOutputs '{$name}' | jq -r .outputs.password)
echo "signed up: $url with the password $password"
echo "wrote:     $(visit -X PUT -d 'buy milk')"

change UpdateTenant '{$name, spec: {values: {title: "Shopping"}}, updateMask: "values"}'
echo "changed:   $(visit)"

change UpdateTenant '{$name, spec: {desired: "DESIRED_HIBERNATED"}, updateMask: "desired"}'
echo "suspended: $(state)"
change UpdateTenant '{$name, spec: {desired: "DESIRED_RUNNING"}, updateMask: "desired"}'
echo "resumed:   $(visit)"

change CreateBackup '{tenant: $name}' GOAL_BACKED_UP
echo "backed up, then wrote: $(visit -X PUT -d 'a mistake')"
change RestoreTenant '{tenant: $name}'
echo "restored:  $(visit)"

change ReleaseTenant '{$name, purge: true}' GOAL_DELETED
echo "deleted"
call GetUsage '{$owner}' | jq -r '.month as $month | .rows[] | "usage in \($month): \(.tenant) was awake for \(.awakeHours * 3600 | round) s"'

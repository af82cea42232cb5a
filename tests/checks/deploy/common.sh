# What the tests of containers share. They source it with the program as their first argument.
# No image is pulled: the base images are made from the files of this machine.
set -euo pipefail
root=$(CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
program=$(realpath "${1:?the program}")
cd "$root"
source tests/tools/install.sh
scratch=$(mktemp -d)
# The name of all containers, images, networks and volumes contains this.
name=kt$(basename "$scratch" | tr -dc 'a-z0-9' | tail -c 5)$$
cd "$scratch"

clean_up() {
  jobs -p | xargs --no-run-if-empty kill
  docker ps --all --quiet --filter "name=$name" | xargs --no-run-if-empty docker rm --force --volumes
  docker network ls --quiet --filter "name=$name" | xargs --no-run-if-empty docker network rm
  docker volume ls --quiet --filter "name=$name" | xargs --no-run-if-empty docker volume rm
  docker image ls --format '{{.Repository}}:{{.Tag}}' | grep "$name" | xargs --no-run-if-empty docker rmi
  rm -rf "$scratch"
} > /dev/null 2>&1
trap 'clean_up || true' EXIT

# A test may replace this with commands that show the state of its hosts.
describe_hosts() { :; }
fail() { describe_hosts >&2 || true; echo "$0: $*" >&2; exit 1; }
step() { echo "[$SECONDS s] $*"; }
kailash() { "$program" "$@"; }

has() { # TEXT COMMAND...
  local output
  output=$("${@:2}" 2>&1) || true
  [[ $output == *"$1"* ]] || fail "\`${*:2}\` does not print \`$1\`: $output"
}

# Runs a command, and shows its output only if it fails. The output stays in the file `output`.
quietly() { "$@" > output 2>&1 || fail "\`$*\` has failed: $(cat output)"; }

eventually() { # COMMAND...
  local deadline=$((SECONDS + 120))
  until "$@" > output 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "\`$*\` keeps failing: $(cat output)"
    sleep 0.2
  done
}

# Ends the test if Docker is missing. Otherwise provides its plugins.
need_docker() {
  docker info > /dev/null 2>&1 || { echo "$0 has NOT tested containers: Docker is not running"; exit 0; }
  if ! docker buildx version > /dev/null 2>&1 || ! docker compose version > /dev/null 2>&1; then
    install_docker_plugins
    export DOCKER_CONFIG=$scratch/docker
    mkdir -p "$DOCKER_CONFIG/cli-plugins"
    for plugin in docker-buildx docker-compose; do
      ln -s "$(PATH="$target/$plugin/bin:$PATH" command -v $plugin)" "$DOCKER_CONFIG/cli-plugins"
    done
  fi
}

libraries_of() { { ldd "$@" 2> /dev/null || true; } | grep -oP '(?<=\s)/\S+' | sort -u; }

# Makes the image `$name-base`, which stands in for Debian, and a stripped program in `context`.
make_base_image() {
  local tools=(/bin/{sh,bash} /usr/bin/{cp,grep,ldd,ln,mkdir,rm}) libraries
  mapfile -t libraries < <(libraries_of "$program" "${tools[@]}")
  tar -chP --hard-dereference "${tools[@]}" "${libraries[@]}" /etc/ssl/certs/ca-certificates.crt --exclude localtime /usr/share/zoneinfo |
    docker import - "$name-base" > /dev/null
  mkdir context
  install -s "$program" context/kailash
  image_options=(--program "$scratch/context/kailash" --build-arg "DEBIAN_IMAGE=$name-base")
}

make_image() {
  make_base_image
  DOCKER_BUILDKIT=1 docker build --quiet --network none -f "$root/deploy/Containerfile" --build-arg "DEBIAN_IMAGE=$name-base" -t "$name" context > /dev/null
}

# Makes a folder with the counting flow, whose log is on the first host.
make_plant() { # DEPLOY-SETTINGS
  mkdir -p plant
  cp "$root/examples/compose/plant/double.yaml" plant
  sed "s/edge-1/$name-0/" "$root/examples/compose/plant/counter.yaml" > plant/counter.yaml
  echo "{ name: $name, deploy: { $1 } }" > plant/kailash.yaml
}

# Waits until the flow counts on, and checks that it has no gap. The test defines `print_counts`.
counts_on() {
  local before
  eventually print_counts
  before=$(print_counts | wc -l)
  has_grown() { [ "$(print_counts | wc -l)" -gt $((before + 10)) ]; }
  eventually has_grown
  print_counts | python3 "$root/tests/checks/deploy/counts.py" || fail "the count has a gap"
}

# Adds a flow that listens on PORT for TCP and UDP, only on the host ORDINAL. It logs to the folders `tcp` and `udp`.
add_listeners() { # PORT ORDINAL
  cat > plant/listen.yaml <<END
format: "2.0"
nodes:
  tcp: { type: SocketReader, config: { listen: "0.0.0.0:$1", senders: [0.0.0.0/0] } }
  udp: { type: SocketReader, config: { listen: "0.0.0.0:$1", senders: [0.0.0.0/0], protocol: udp } }
  log_tcp: { type: JSONLinesLog, from: tcp, config: { folder: tcp } }
  log_udp: { type: JSONLinesLog, from: udp, config: { folder: udp } }
place: { "*": { hosts: $name-$2 } }
END
}

# Checks that each of 30 messages arrives, over both protocols. The test defines `print_received PROTOCOL`.
reaches_listeners() { # ADDRESS PORT
  local protocol
  is_listening() { (echo probe > "/dev/$protocol/$1/$2") && print_received "$protocol" | grep probe; }
  has_all() { [ "$(print_received "$protocol" | grep -c hello)" = 30 ]; }
  for protocol in tcp udp; do
    eventually is_listening "$@"
    for _ in {1..30}; do echo hello > "/dev/$protocol/$1/$2"; done
    eventually has_all
  done
}

# Prints a workflow that writes to a serial port.
serial_workflow() { # DEVICE
  echo "{ format: '2.0', nodes: { write: { type: SerialWriter, config: { device: $1, message: hello } } } }"
}

# A container cannot be given a pseudo-terminal. So this is a null device, which only the group of serial ports may open.
add_serial_port() {
  mknod -m 660 serial c 1 3
  chgrp 20 serial
  serial_workflow "$scratch/serial" > plant/serial.yaml
}
# The node finds that out only after it has opened the device.
opens_serial_port() { has 'it is not a serial port' kailash workflow run serial; }

# Prints a flow that gathers items until its host has no memory left.
hungry_flow() {
  cat <<'END'
format: "2.0"
nodes:
  clock: { type: Timer, config: { every: 0.05 } }
  grow: { type: Expression, from: clock, config: { expression: "'x' * 1000000 + str(item)" } }
  keep: { type: Window, from: grow, config: { size: 10000 } }
END
}

# These variables have the characters that Compose or systemd would interpret.
odd_variables=('PW=ab$cd9#x' 'SLASH=a\b\' "QUOTES='a \"b\" \`c\` \${D} %h" 'SPACES= a # b ')
has_odd_variables() { # COMMAND-THAT-PRINTS-THE-ENVIRONMENT...
  local line
  "$@" | tr '\0' '\n' > environment
  for line in "${odd_variables[@]}"; do grep -qxF -- "$line" environment || fail "the host lacks \`$line\`"; done
}

# Otherwise it prints the members.
has_voters() { # COUNT
  [ "$(kailash cluster status --json 2> /dev/null | grep -c '"voter": true')" = "$1" ] && return
  kailash cluster status || true
  return 1
}

free_ports() { python3 "$root/tests/checks/deploy/ports.py" "$1"; }

debian_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Release: bookworm' | sed -n 1p; }

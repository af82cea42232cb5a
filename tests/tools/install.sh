# Installs the tools of the tests, in pinned versions. Source it from the root of the repository.

if [ "${BASH_VERSINFO[0]}" -lt 4 ] || ! realpath -m . > /dev/null 2>&1; then
  echo "the scripts of the tests need bash 4 and the GNU coreutils, as Linux has them" >&2
  return 2
fi

# Cargo's config may name another folder. The scripts would then check an old program in `target`.
if [ -z "${CARGO_TARGET_DIR:-}" ]; then
  target=$(cargo metadata --no-deps --format-version 1 2> /dev/null | grep -oP '"target_directory":"\K[^"]+') || target=target
  [ "$(realpath -m "$target")" = "$(realpath -m target)" ] || export CARGO_TARGET_DIR=$target
fi
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# What CI builds and tests only for a change that needs it; see .ci/parts.
optional_features="embeddings kafka mcp opcua otlp vision wasm"
other_parts="deploy benches"
all_parts="$optional_features $other_parts"
# Released programs run on Debian 10, Ubuntu 20.04 and RHEL 8.
oldest_glibc=2.28

declare -A tool_versions=([actionlint]=1.7.12 [biome]=2.4.10 [cargo-deny]=0.19.0 [cargo-fuzz]=0.13.2 [cargo-nextest]=0.9.143)

is_pinned_version() { # TOOL
  [ "$("$1" --version 2>/dev/null | awk 'NR == 1 { print ($2 == "" ? $1 : $2) }' | tr -d v)" = "${tool_versions[$1]}" ]
}

# Puts the pinned version of a tool on PATH. Prefers an existing install, then conda-forge, then its own registry.
# It installs below the target folder and replaces nothing that the user has installed.
use_tool() { # TOOL
  is_pinned_version "$1" && return
  local version="${tool_versions[$1]}" place
  place="$target/tools/$1-$version"
  export PATH="$place/bin:$PATH"
  is_pinned_version "$1" && return
  echo "installing $1 $version in $place"
  rm -rf "$place"
  if ! command -v micromamba >/dev/null 2>&1 ||
     ! micromamba create --quiet --yes --prefix "$place" --override-channels --channel conda-forge "$1==$version"; then
    case "$1" in
      actionlint) GOBIN="$place/bin" go install "github.com/rhysd/actionlint/cmd/actionlint@v$version" ;;
      biome) npm install --global --prefix "$place" "@biomejs/biome@$version" ;;
      *) cargo install --locked --version "$version" --root "$place" "$1" ;;
    esac || true
  fi
  hash -r
  is_pinned_version "$1" || { echo "cannot install $1 $version in $place; put that version on PATH" >&2; return 2; }
}

# Installs the Debian packages of tests/slow whose programs are missing.
install_packages() {
  local -A package_of=(
    [cc]=gcc [c++]=g++ [make]=make [python3]=python3 [git]=git [curl]=curl [openssl]=openssl [man]=man-db
    [mosquitto]=mosquitto [mosquitto_pub]=mosquitto-clients [redis-server]=redis-server [pgbouncer]=pgbouncer
    [chromium]=chromium [ffmpeg]=ffmpeg [fiu-run]=fiu-utils [strace]=strace [unshare]=util-linux [ip]=iproute2
    [docker-registry]=docker-registry [conntrack]=conntrack [busybox]=busybox-static [b3sum]=b3sum
    [influxd]=influxdb [logger]=bsdutils [logrotate]=logrotate [socat]=socat [nginx]=nginx-light
    [mariadbd]=mariadb-server
  )
  local missing=() name
  for name in "${!package_of[@]}"; do
    PATH="$PATH:/usr/sbin" command -v "$name" > /dev/null || missing+=("${package_of[$name]}")
  done
  command -v initdb > /dev/null || compgen -G '/usr/lib/postgresql/*/bin/initdb' > /dev/null || missing+=(postgresql)
  compgen -G '/usr/lib/*/faketime/libfaketime.so.1' > /dev/null || missing+=(libfaketime)
  [ -e /usr/lib/cni/bridge ] || missing+=(containernetworking-plugins)
  python3 -c 'import ensurepip' 2> /dev/null || missing+=(python3-venv)
  need_packages "${missing[@]}"
}

# Installs those of the Debian packages that are missing, or fails with their names.
need_packages() { # PACKAGE...
  local missing=() name
  for name; do
    [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$name" 2> /dev/null)" = installed ] || missing+=("$name")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  if [ "$(id -u)" != 0 ] || ! command -v apt-get > /dev/null; then
    echo "install these packages: ${missing[*]}" >&2
    return 2
  fi
  echo "installing ${missing[*]}"
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}" > /dev/null
}

# Creates a virtual environment below the target folder, and again when the requirements change.
install_python_tools() { # NAME REQUIREMENTS
  local place="$target/$1"
  cmp -s "$2" "$place/installed.txt" && return
  echo "installing $2 in $place"
  python3 -m venv --clear "$place"
  "$place/bin/pip" install --quiet --disable-pip-version-check --require-hashes --only-binary :all: -r "$2"
  cp "$2" "$place/installed.txt"
}

# Installs a server from conda-forge. Without micromamba, its program must be on PATH.
install_server() { # PACKAGE VERSION[=BUILD] PROGRAM
  local place="$target/$1" wanted="$1=$2"
  [ "$(cat "$place/installed.txt" 2> /dev/null)" != "$wanted" ] || return 0
  if command -v micromamba > /dev/null; then
    echo "installing $1 in $place"
    rm -rf "$place"
    micromamba create --quiet --yes --prefix "$place" --override-channels --channel conda-forge "$wanted"
    echo "$wanted" > "$place/installed.txt"
  elif ! command -v "$3" > /dev/null; then
    echo "the tests need \`$3\` on PATH, or \`micromamba\` to install it" >&2
    return 2
  fi
}

install_docker_plugins() {
  install_server docker-buildx 0.34.1 docker-buildx
  install_server docker-compose 5.5.1 docker-compose
}

# Puts the programs of a one-node Kubernetes on PATH.
install_kubernetes() {
  install_server kubernetes-server 1.34.3 kubelet
  install_server kubernetes-client 1.34.3 kubectl
  install_server etcd 3.4.16 etcd
  install_server coredns 1.8.4 coredns
  export PATH="$PATH$(printf ":$target/%s/bin" kubernetes-server kubernetes-client etcd coredns):/usr/sbin"
}

# Prints where .ci/archive builds the program.
released_program() { # [ARCH]
  echo "$target/${1:-$(uname -m)}-unknown-linux-gnu/release/kailash"
}

# Prints the newest version of glibc among the symbols of a program.
needed_glibc() { # PROGRAM
  readelf --version-info "$1" | grep -oP 'Name: GLIBC_\K[0-9.]+(?= +Flags: none)' | sort --version-sort | tail -n 1
}

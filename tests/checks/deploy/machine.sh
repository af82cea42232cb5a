# A Debian that boots in a container without a network, in the folder `machine`. Needs root.
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
need_packages debootstrap systemd-container
if [ ! -d "$target/debian" ]; then
  quietly debootstrap --variant=minbase --include=systemd,dbus,python3,python3-venv,ca-certificates,tzdata bookworm debian "$(debian_mirror)"
  mv debian "$target/debian"
fi
cp -a "$target/debian" machine
variables=()

boot() {
  systemd-nspawn --directory machine --boot --private-network --register=no --keep-unit --console=pipe \
    --system-call-filter='seccomp landlock_create_ruleset landlock_add_rule landlock_restrict_self' > console.log 2>&1 < /dev/null &
  nspawn=$!
  eventually inside systemctl is-active multi-user.target
}
power_off() { kill $nspawn; wait $nspawn || true; }
inside() {
  nsenter --target "$(pgrep --parent $nspawn --exact systemd)" --all --root --wdns=/root \
    env -i PATH=/usr/local/bin:/usr/bin:/usr/sbin KAILASH_URL=http://127.0.0.1:8470 "${variables[@]}" "$@"
}
main_process() { inside systemctl show --property MainPID --value "$1"; }

freeze_until_restarted() { # UNIT
  local frozen
  frozen=$(main_process "$1")
  inside sh -c "kill -STOP $frozen"
  has_restarted() { [[ $(main_process "$1") != @(0|$frozen) ]]; }
  eventually has_restarted "$1"
}

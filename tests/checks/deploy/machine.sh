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

# Creates the serial port /dev/ttyUSB0, which only the group `dialout` may open. What it is sent arrives in /root/received.
plug_in_serial_port() {
  quietly inside systemd-run python3 -c 'import os, shutil
controller, port = os.openpty()
shutil.chown(os.ttyname(port), "root", "dialout")
os.chmod(port, 0o660)
os.symlink(os.ttyname(port), "/dev/ttyUSB0")
with open("/root/received", "wb", buffering=0) as received:
    while True:
        received.write(os.read(controller, 100))'
  eventually inside test -e /dev/ttyUSB0
}

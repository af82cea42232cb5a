#!/bin/sh
# Installs an archive of Kailash, after checking it.
set -eu

usage() {
  cat >&2 <<'END'
usage: install.sh ARCHIVE|URL --trust PUBLIC_KEY [--sha256 SUM] [--prefix FOLDER]

  --trust PUBLIC_KEY  the key that must have made ARCHIVE.sig; `kailash upgrade` trusts it too
  --sha256 SUM        checks this instead of the signature, on a system without b3sum or OpenSSL 3
  --prefix FOLDER     by default /usr/local for root, and ~/.local for others
END
  exit 2
}

fail() { echo "install.sh: $*" >&2; exit 1; }

fetch() { # SUFFIX FILE
  if [ -z "$url" ]; then
    cp -- "$source$1" "$2"
  else
    curl --fail --location --silent --show-error --output "$2" "$url$1" || fail "cannot download the archive$1"
  fi
}

from_hex() { env printf "$(echo "$1" | sed 's/../\\x&/g')"; }

# The program in the archive cannot vouch for itself, so other tools check the signature.
check_signature() {
  command -v b3sum > /dev/null && openssl pkeyutl -help 2>&1 | grep -q rawin ||
    fail "the signature needs b3sum and OpenSSL 3: run \`apt install b3sum openssl\`, or add --sha256"
  fetch .sig "$work/sig"
  from_hex "$(sed -n 's/.*"signature": *"\([0-9a-f]*\)".*/\1/p' "$work/sig")" > "$work/signature"
  # The DER header of an Ed25519 public key.
  from_hex "302a300506032b6570032100$key" > "$work/key"
  {
    printf 'kailash artifact 1\0'
    b3sum --raw "$work/archive"
    from_hex "$(printf %016x "$(wc -c < "$work/archive")")"
  } > "$work/message"
  openssl pkeyutl -verify -rawin -pubin -keyform DER -inkey "$work/key" -sigfile "$work/signature" -in "$work/message" \
    > /dev/null 2>&1 || fail "the key has not signed this archive; nothing was installed"
}

source= url= key= sum= prefix=/usr/local
[ "$(id -u)" = 0 ] || prefix=$HOME/.local
while [ $# -gt 0 ]; do
  case $1 in
    --trust) key=${2:?a public key}; shift ;;
    --sha256) sum=${2:?a sum}; shift ;;
    --prefix) prefix=${2:?a folder}; shift ;;
    -*) usage ;;
    http://* | https://*) source=$1 url=$1 ;;
    *) source=$1 ;;
  esac
  shift
done
[ -n "$source" ] && [ -n "$key$sum" ] || usage
echo "$key" | grep -Eqx '([0-9a-fA-F]{64})?' || fail "a public key has 64 hexadecimal digits"

umask 022
mkdir -p "$prefix/bin"
# Beside the target, so that one rename replaces a program that is running.
work=$(mktemp -d "$prefix/bin/.kailash.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
fetch '' "$work/archive"
if [ -z "$sum" ]; then
  check_signature
else
  echo "$sum  $work/archive" | sha256sum --check --status || fail "the archive has another SHA-256; nothing was installed"
fi

tar -xzf "$work/archive" -C "$work" --strip-components=1 --no-same-owner
version=$("$work/bin/kailash" --version) ||
  fail "the program does not run on this $(getconf LONG_BIT)-bit $(uname -m) system; nothing was installed"
mkdir -p "$prefix/share/kailash"
# Unlike cp, this follows the link that /usr/local/share/man is on some systems.
tar -c -C "$work" share | tar -x -C "$prefix" --keep-directory-symlink --no-overwrite-dir
# The URL may have a password.
(umask 077; printf 'url=%s\nkey=%s\n' "$url" "$key" > "$prefix/share/kailash/origin")
sync "$work/bin/kailash"
mv "$work/bin/kailash" "$prefix/bin/kailash"
# FlowMason's own program of that name is left alone.
[ -e "$prefix/bin/fm-edge" ] || [ -L "$prefix/bin/fm-edge" ] || ln -s kailash "$prefix/bin/fm-edge"
echo "installed $version as $prefix/bin/kailash"

# The Cargo tools of tests/run and tests/soak, in pinned versions. Sourced by both, from the root of the repository.

declare -A tool_versions=([cargo-deny]=0.19.0 [cargo-fuzz]=0.13.2 [cargo-nextest]=0.9.143)

is_pinned_version() { # TOOL
  [ "$("$1" --version 2>/dev/null | awk 'NR == 1 { print $2 }')" = "${tool_versions[$1]}" ]
}

# Puts the pinned version of a tool on PATH. Prefers an existing install, then conda-forge, then a build from crates.io.
# It installs below the target folder and replaces nothing that the user has installed.
use_tool() { # TOOL
  is_pinned_version "$1" && return
  local version="${tool_versions[$1]}" place
  place="$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/$1-$version"
  export PATH="$place/bin:$PATH"
  is_pinned_version "$1" && return
  echo "installing $1 $version in $place"
  rm -rf "$place"
  if ! command -v micromamba >/dev/null 2>&1 ||
     ! micromamba create --quiet --yes --prefix "$place" --override-channels --channel conda-forge "$1==$version"; then
    cargo install --locked --version "$version" --root "$place" "$1"
  fi
  hash -r
  is_pinned_version "$1" || { echo "$1 $version was installed in $place, but does not run" >&2; exit 2; }
}

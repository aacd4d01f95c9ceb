# shellcheck shell=bash
# Sourced by every script that runs programs of this repository.
#
# With PROGRAMS=DIR, all of them come from that directory, and none is built. A relative DIR starts at the repository's root.

CHECKOUT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ -n "${PROGRAMS:-}" ]; then
  [[ $PROGRAMS == /* ]] || PROGRAMS=$CHECKOUT/$PROGRAMS
  # The Rust test kit builds each program that these do not name.
  export PROGRAMS WEIR=$PROGRAMS/weir WEIR_SERVER=$PROGRAMS/weir-server WEIR_OPERATOR=$PROGRAMS/weir-operator
fi

# use_programs debug|release NAME...: exports each program's path under its name in capitals, such as WEIR_SERVER.
# Without PROGRAMS, it builds those whose variable is not set yet, with that profile.
use_programs() {
  local profile=$1 name variable path missing=() cargo=(env --chdir "$CHECKOUT" cargo build --quiet --locked)
  [ "$profile" = debug ] || cargo+=(--release)
  for name in "${@:2}"; do
    variable=${name^^} variable=${variable//-/_}
    path=${!variable:-}
    [ -z "${PROGRAMS:-}" ] || path=$PROGRAMS/$name
    if [ -n "$path" ]; then
      type -P "$path" >/dev/null || { echo "cannot run $name: $path is not an executable file" >&2 && return 1; }
      path=$(realpath --no-symlinks "$(type -P "$path")")
    elif [ "$name" = weir-bridge ]; then
      "${cargo[@]}" --manifest-path operator/bridge/Cargo.toml >&2 || return
      path=${CARGO_TARGET_DIR:-operator/bridge/target}/$profile/$name
    else
      missing+=(--bin "$name")
      path=${CARGO_TARGET_DIR:-target}/$profile/$name
    fi
    [[ $path == /* ]] || path=$CHECKOUT/$path
    export "$variable=$path"
  done
  # With all members, so that dependencies keep the features that they were built with for the tests.
  [ ${#missing[@]} = 0 ] || "${cargo[@]}" --workspace "${missing[@]}" >&2
}

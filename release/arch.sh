# shellcheck shell=bash disable=SC2034 # The scripts that source this file use its variables.
# Sourced by the scripts that compile, package or run a release. WEIR_ARCH is amd64 or arm64; the default is this machine's.
#
#   ARCH        the architecture as OCI and Debian name it
#   TRIPLE      Rust's target
#   MULTIARCH   Debian's directory for its libraries
#   CROSS       the prefix of gcc and binutils; empty for this machine's architecture
#   CROSS_FILES what release/cross-tools unpacks, because it cannot be installed beside this machine's own
#   EMULATOR    an array to put before a program in order to run it; empty for this machine's architecture

case $(uname -m) in
x86_64) HOST_ARCH=amd64 ;;
aarch64) HOST_ARCH=arm64 ;;
*) HOST_ARCH=$(uname -m) ;;
esac
ARCH=${WEIR_ARCH:-$HOST_ARCH}
case $ARCH in
amd64) MACHINE=x86_64 ;;
arm64) MACHINE=aarch64 ;;
"$HOST_ARCH") MACHINE=$ARCH ;;
*) echo "WEIR_ARCH must be amd64 or arm64, not '$ARCH'" >&2 && exit 2 ;;
esac
TRIPLE=$MACHINE-unknown-linux-gnu MULTIARCH=$MACHINE-linux-gnu CROSS='' EMULATOR=()
CROSS_FILES=$HOME/.cache/weir/cross/$ARCH
[ "$ARCH" = "$HOST_ARCH" ] || CROSS=$MULTIARCH- EMULATOR=("qemu-$MACHINE-static")

# libraries PROGRAM: what ldd prints, for either architecture.
libraries() {
  if [ -z "$CROSS" ]; then ldd "$1"; else "${EMULATOR[@]}" -E LD_TRACE_LOADED_OBJECTS=1 "$1"; fi
}

#!/usr/bin/env bash
# Licensed under the Apache License, Version 2.0; see LICENSE.
#
# Sets up the environment for the other scripts, which source this file. Inputs:
#   --config DIR   as the first two arguments, the same as ZOOCFGDIR=DIR
#   ZOOCFGDIR      configuration directory (default: ../conf, or else ../etc/zookeeper)
#   ZOOCFG         name of the configuration file in that directory (default: zoo.cfg)
#   ZOO_LOG_DIR    log directory (default: ../logs)
#   IRONKEEPER     the program (default: target/release/ironkeeper, bin/ironkeeper, or from PATH)
# zookeeper-env.sh and java.env in ZOOCFGDIR are sourced and may set these variables. They may also
# set SERVER_JVMFLAGS, CLIENT_JVMFLAGS and JVMFLAGS, from which the program reads system properties
# (-Dname=value). Java is not needed: JAVA_HOME, CLASSPATH and heap sizes have no effect.

# When it runs as sh, bash before 5.1 has no process substitution.
set +o posix

ZOOBINDIR="${ZOOBINDIR:-/usr/bin}"
ZOOKEEPER_PREFIX="${ZOOBINDIR}/.."
# For the environment files: in Apache's scripts it is the directory.
[ -d "$ZOOBIN" ] || ZOOBIN="$ZOOBINDIR"

if [ $# -gt 1 ] && [ "$1" = "--config" ]; then
  ZOOCFGDIR="$2"
  shift 2
fi
ZOO_ARGUMENTS=("$@")
ZOO_SHELL_OPTIONS=":$SHELLOPTS:"
ZOO_CALLER_TZ="${TZ+TZ=$TZ}"

ZOO_ADOPTED=""
if [ -z "$ZOOCFGDIR" ]; then
  if [ -e "$ZOOKEEPER_PREFIX/conf" ]; then
    ZOOCFGDIR="$ZOOBINDIR/../conf"
  else
    ZOOCFGDIR="$ZOOBINDIR/../etc/zookeeper"
    # The adopted link to Java's current release may have been pointed at this installation.
    if [[ ! -e "$ZOOCFGDIR" && -L "$ZOOCFGDIR" ]] &&
      [ "$(dirname "$(readlink "$ZOOCFGDIR")")" -ef "$ZOOKEEPER_PREFIX" ]; then
      ZOOCFGDIR+=.resolved
    fi
    # After 'install --adopt'. A path that the server writes to zoo.cfg must survive a rollback.
    [[ "$(readlink "$ZOOCFGDIR")" != /* ]] || ZOO_ADOPTED=yes
  fi
fi

# For root, prints UID:GID of a user with no more privileges than those who can change PATH or what
# it refers to. Prints nothing if only root can.
other_writer() { # PATH...
  # In a user namespace with a single user, root has no privileges to drop.
  [ "$EUID" = 0 ] && ! [[ "$(cat /proc/self/uid_map 2>&1)" =~ ^\ *0\ +[0-9]+\ +1$ ]] || return 0
  local path target links=0 paths=() uid gid mode user="" group=65534
  # Every link on the way counts, also one that is neither in PATH nor in its resolved form.
  while [ $# -gt 0 ]; do
    path="$1"
    shift
    [[ "$path" = /* ]] || path="$(pwd -P)/$path"
    while [ -n "$path" ]; do
      paths=("$path" "${paths[@]}")
      if [ -L "$path" ] && ((links++ < 100)); then
        target="$(readlink -- "$path")"
        [[ "$target" = /* ]] || target="${path%/*}/$target"
        set -- "$@" "$target"
      fi
      path="${path%/*}"
    done
  done
  while read -r uid gid mode; do
    case "$uid:$gid:$mode" in
      # Only an entry's owner can replace it in a sticky directory. A link has no permissions.
      0:*:l* | 0:*:d*[tT]) continue ;;
      *:[d-]???????w[x-]) uid=65534 gid=0 ;;
      0:[1-9]*:?????w????) uid=65534 ;;
      0:*) continue ;;
    esac
    [ "${user:=$uid}" = "$uid" ] || user=65534
    [ "$gid" = 0 ] || group=$gid
  done <<< "$(stat -c '%u %g %A' -- / "${paths[@]}" 2> /dev/null)"
  [ -z "$user" ] || echo "$user:$group"
}

# Runs a program as a user, without access to the terminal. An empty user is the caller.
as_user() { # UID:GID PROGRAM [ARGUMENT...]
  local uid="${1%:*}" gid="${1#*:}" groups
  shift
  if [ "${uid:-$EUID}" = "$EUID" ]; then
    "$@"
  else
    [ "$gid" != 0 ] || gid=65534
    groups="$(id -G "$uid" 2> /dev/null)" || groups=$gid
    # A child of a subshell leads no process group, so setsid does not fork. util-linux 2.23 has no
    # option to wait.
    (
      env -u IRONKEEPER_PASSWORD \
        setsid setpriv --reuid="$uid" --regid="$gid" --groups="${groups// /,}" "$@"
      exit
    )
  fi
}

# Runs a program in a directory, or else in its nearest ancestor; root runs it as that directory's
# owner. The way from there to DIRECTORY is appended to the arguments.
as_owner() ( # DIRECTORY PROGRAM [ARGUMENT...]
  local wanted="$1" base user=""
  shift
  [[ "$wanted" = /* ]] || wanted="$(pwd -P)/$wanted"
  base="$wanted"
  until [ -d "$base/" ]; do base="${base%/*}"; done
  # Another user's link must not choose whom root becomes.
  user="$(other_writer "$base/")"
  cd -P "$base/" || exit 1
  if [ -n "$user" ] && [ "$(pwd -P)" = "$(realpath -ms "$base/")" ]; then
    user="$(stat -c %u:%g .)"
  fi
  as_user "$user" "$@" ".${wanted#"$base"}"
)

# Prints code that sources a file if it exists, without the byte order mark and line endings of
# Windows editors. A function cannot do the sourcing: 'declare' would define local variables.
source_code() { # FILE
  if [ ! -f "$1" ]; then
    return
  elif LC_ALL=C grep -qsE $'^\xef\xbb\xbf|\r$' "$1"; then
    printf '. <(LC_ALL=C sed %q %q)\n' $'1s/^\xef\xbb\xbf//; s/\r$//; s/\r/\\n/g' "$1"
  else
    printf '. %q\n' "$1"
  fi
}

# The variables that root takes from another user's files. None of them can name a program.
ZOO_IMPORTED='ZOOCFGDIR|ZOOCFG|ZOO_LOG_DIR|ZOO_LOG_FILE|ZOO_LOG4J_PROP|ZOOPIDFILE|JVMFLAGS'
ZOO_IMPORTED+='|SERVER_JVMFLAGS|CLIENT_JVMFLAGS|JAVA_TOOL_OPTIONS|JDK_JAVA_OPTIONS|_JAVA_OPTIONS'
ZOO_IMPORTED+='|ZOO_DATADIR_AUTOCREATE_DISABLE'
# The arguments of ulimit that root takes from them, for a server that it starts.
ZOO_LIMIT='(-[SH] )?-[SH]*[cdflmnsuv][SH]* ([0-9]+|unlimited)'

# As source_code, for root that cannot become the file's writer: prints only the assignments of
# plain text to imported variables, limits and the umask. The code exits at any other command.
assignments_code() { # FILE
  [ -f "$1" ] || return 0
  local LC_ALL=C line start='^[[:blank:]]*(export[[:blank:]]+)?' end='([[:blank:]]+(#.*)?)?$'
  local name='[A-Za-z_][A-Za-z0-9_]*' word='[-A-Za-z0-9_/.:=,+@%]' quoted='[^"`$\]'
  local variable="[$]($name|[{]${name}[}])"
  local value="($word|$variable|'[^']*'|\"($quoted|$variable)*\")*"
  while IFS= read -r line || [ -n "$line" ]; do
    line="${line%$'\r'}"
    if [[ "$line" =~ ^[[:blank:]]*(#.*)?$ ]]; then
      continue
    elif [[ "$line" =~ ^[[:blank:]]*(ulimit( $ZOO_LIMIT)+|umask\ [0-7]+)$end ]]; then
      printf '%s\n' "${BASH_REMATCH[1]}"
    elif ! [[ "$line" =~ $start$name=$value$end ]]; then
      echo exit
    elif [[ "$line" =~ $start($ZOO_IMPORTED)= ]]; then
      # Any other variable could be one that was skipped, or a secret of root's.
      ! grep -oE "[$][{]?$name" <<< "$line" | grep -qvxE "[$][{]?($ZOO_IMPORTED)" || line="exit"
      printf '%s\n' "$line"
    fi
  done < "$1"
}

locate_config() {
  # A container may keep the file on its data volume.
  if [[ -z "$ZOOCFG" && -n "$ZOO_DATA_DIR" && ! -e "$ZOOCFGDIR/zoo.cfg" ]]; then
    [ ! -d "$ZOO_DATA_DIR/conf" ] || ZOOCFG="$ZOO_DATA_DIR/conf/zoo.cfg"
  fi
  case "${ZOOCFG:=zoo.cfg}" in
    /*) ;;
    *) ZOOCFG="$ZOOCFGDIR/$ZOOCFG" ;;
  esac
}

# Turns off the strict modes that an environment file has turned on, which are meant for that file.
reset_options() {
  local option
  for option in errexit nounset pipefail; do
    [[ "${ZOO_SHELL_OPTIONS-}" = *":$option:"* ]] || set +o "$option"
  done
}

# Runs as ZOO_ENV_WRITER, who may be unable to pass the ancestors of the configuration directory,
# and so also gets it as descriptor 3. READER is source_code or assignments_code.
print_environment() { # READER NAME...
  local zoo_reader="$1" zoo_opened="$ZOOCFGDIR" zoo_dir zoo_file zoo_exported zoo_name
  zoo_exported="$(declare -px)"
  local zoo_limits=()
  # This user may be unable to raise a limit.
  # shellcheck disable=SC2317,SC2329
  ulimit() {
    if [[ " $*" =~ ^( $ZOO_LIMIT)+$ ]]; then zoo_limits+=("$*"); else builtin ulimit "$@"; fi
  }
  local zoo_files=("${@:2}")
  set -- "${ZOO_ARGUMENTS[@]}"
  for zoo_file in "${zoo_files[@]}"; do
    zoo_dir="$ZOOCFGDIR"
    [[ "$zoo_file" != /* ]] || zoo_dir="${zoo_file%/*}" zoo_file="${zoo_file##*/}"
    [[ -d "$zoo_dir" || "$zoo_dir" != "$zoo_opened" ]] || zoo_dir=/dev/fd/3
    [[ -x "$zoo_dir" && (-r "$zoo_dir/$zoo_file" || ! -e "$zoo_dir/$zoo_file") ]] || return
    eval "$("$zoo_reader" "$zoo_dir/$zoo_file")" >&2
    reset_options
    [ "$zoo_file" = java.env ] || locate_config
  done
  for zoo_name in $(compgen -e); do
    [[ "$zoo_exported" = *"$(declare -p "$zoo_name")"* || "$zoo_name" =~ ^(_|TZ|$ZOO_IMPORTED)$ ]] ||
      printf 'ZOO_ENV_DROPPED=%s\0' "$zoo_name"
  done
  printf 'ZOO_ENV_LIMIT= %s\0' "${zoo_limits[@]}"
  printf 'ZOO_ENV_UMASK=%s\0' "$(umask)"
  export ZOOCFG ZOO_LOG_DIR ZOO_LOG_FILE ZOO_LOG4J_PROP ZOOPIDFILE ZOO_DATADIR_AUTOCREATE_DISABLE
  export ZOOCFGDIR SERVER_JVMFLAGS CLIENT_JVMFLAGS JVMFLAGS
  command -p env -0
}

# Closes the files that the caller has passed on, as in --password-file <(...).
close_descriptors() {
  local fd
  for fd in /dev/fd/*; do
    fd="${fd##*/}"
    [[ "$fd" = [012*] ]] || exec {fd}<&-
  done
}

# Sources the files as ZOO_ENV_WRITER. Takes the imported variables, and a stricter umask. Lists the
# other variables that the files export in ZOO_ENV_DROPPED, and their limits in ZOO_ENV_LIMITS.
import_environment() { # NAME...
  local entry complete="" script user="$ZOO_ENV_WRITER" reader=source_code
  as_user "$user" true 2> /dev/null < /dev/null || user="" reader=assignments_code
  script="$(
    declare -p ZOOBINDIR ZOOKEEPER_PREFIX ZOO_IMPORTED ZOO_LIMIT ZOOCFGDIR ${ZOOCFG:+ZOOCFG}
    declare -p ZOOBIN ZOO_ARGUMENTS
    declare -f "$reader" locate_config reset_options print_environment
  ); print_environment $reader $(printf '%q ' "$@")"
  while IFS= read -r -d '' entry; do
    if [[ "$entry" =~ ^($ZOO_IMPORTED)= ]]; then
      export "${entry?}"
      complete=yes
    elif [[ "$entry" = TZ=* && "$entry" != "$ZOO_CALLER_TZ" ]]; then
      ZOO_IGNORED_TZ=yes
    elif [[ "$entry" =~ ^ZOO_ENV_DROPPED=([A-Za-z0-9_]+)$ ]]; then
      ZOO_ENV_DROPPED+=" ${BASH_REMATCH[1]}"
    elif [[ "$entry" =~ ^ZOO_ENV_LIMIT=(( $ZOO_LIMIT)+)$ ]]; then
      ZOO_ENV_LIMITS+=("${BASH_REMATCH[1]}")
    elif [[ "$entry" =~ ^ZOO_ENV_UMASK=(0[0-7]{3})$ ]]; then
      umask "$(printf %o $((BASH_REMATCH[1] & 077 | $(umask))))"
    fi
  done < <(
    close_descriptors
    as_user "$user" bash -c "$script" "$0" 3< "$ZOOCFGDIR/." < /dev/null 2> >(cat -v >&2)
  )
  [ -z "$complete" ] || return 0
  echo "Error: cannot source java.env in $ZOOCFGDIR as UID ${ZOO_ENV_WRITER%:*}, who can change \
it. Run this as that user, or make root its only writer." >&2
  [ -n "$user" ] || exit 77
  exit 1
}

# The program sets ZOO_TRUSTED_UID for a user other than root, who cannot become a file's writer.
is_trusted() { # FILE
  [ -z "$ZOO_TRUSTED_UID" ] || [ -z "$(find -L "$1" "${1%/*}/" -maxdepth 0 \
    \( -perm -002 -o ! -uid 0 ! -uid "$EUID" ! -uid "$ZOO_TRUSTED_UID" \))" ]
}

# Resolving another user's link would hide that this user chooses the files.
if [[ -n "$ZOO_ADOPTED" && -z "$(other_writer "$ZOOBINDIR/../etc")" ]]; then
  ZOOCFGDIR="$(readlink "$ZOOCFGDIR")"
fi

# The files are code, so root runs them as whoever else can change them.
ZOO_ENV_DROPPED=""
ZOO_IGNORED_TZ=""
ZOO_ENV_LIMITS=()
ZOO_ENV_WRITER=""
# The zookeeper-env.sh that 'ironkeeper migrate' writes names what Java's launcher used: the files
# to source, more variables with JVM options, fixed options, and the server's working directory.
ZOO_JAVA_FILES=(java.env)
ZOO_JAVA_VARIABLES=()
ZOO_JAVA_FLAGS=""
# shellcheck disable=SC2034
ZOO_WORKING_DIR=""
if [ -f "$ZOOCFGDIR/zookeeper-env.sh" ]; then
  ZOO_ENV_WRITER="$(other_writer "$ZOOCFGDIR/"{zookeeper-env.sh,java.env})"
  [ -n "$ZOO_ENV_WRITER" ] || eval "$(source_code "$ZOOCFGDIR/zookeeper-env.sh")"
  reset_options
fi
if [ -n "$ZOO_ENV_WRITER" ]; then
  import_environment zookeeper-env.sh java.env
else
  for zoo_name in "${ZOO_JAVA_VARIABLES[@]}"; do
    export "$zoo_name=${!zoo_name}"
    ZOO_IMPORTED+="|$zoo_name"
  done
  zoo_sourced=()
  for zoo_file in "${ZOO_JAVA_FILES[@]}"; do
    # The previous file may have changed ZOOCFGDIR.
    locate_config
    zoo_path="$zoo_file"
    [[ "$zoo_path" = /* ]] || zoo_path="$ZOOCFGDIR/$zoo_file"
    [ -f "$zoo_path" ] || continue
    is_trusted "$zoo_path" || exit 78
    # The writer of an earlier file can influence this one.
    zoo_sourced+=("$zoo_path")
    ZOO_ENV_WRITER="$(other_writer "${zoo_sourced[@]}")"
    [ -n "$ZOO_ENV_WRITER" ] || eval "$(source_code "$zoo_path")"
    reset_options
    [ -z "$ZOO_ENV_WRITER" ] || import_environment "$zoo_file"
  done
  for zoo_name in "${ZOO_JAVA_VARIABLES[@]}"; do
    ZOO_JAVA_FLAGS+=" ${!zoo_name}"
  done
  [ -z "$ZOO_JAVA_FLAGS" ] || SERVER_JVMFLAGS="$ZOO_JAVA_FLAGS $SERVER_JVMFLAGS"
fi

# A time from the log must mean the same moment to a command, which does not get the files' zone.
# shellcheck disable=SC2034
[[ -z "${TZ-}" || "TZ=$TZ" = "$ZOO_CALLER_TZ" ]] || ZOO_IGNORED_TZ=yes
unset TZ
[ -z "$ZOO_CALLER_TZ" ] || export "${ZOO_CALLER_TZ?}"

ZOO_LOG_DIR="${ZOO_LOG_DIR:-$ZOOKEEPER_PREFIX/logs}"
export SERVER_JVMFLAGS CLIENT_JVMFLAGS JVMFLAGS ZOO_LOG4J_PROP

# Sets IRONKEEPER to the program's path; fails if there is none.
find_ironkeeper() {
  if [ -n "$IRONKEEPER" ]; then
    [ -x "$IRONKEEPER" ] && return
    echo "Error: IRONKEEPER is not an executable file: $IRONKEEPER" >&2
    exit 1
  fi
  for IRONKEEPER in "$ZOOKEEPER_PREFIX/target/release/ironkeeper" "$ZOOBINDIR/ironkeeper"; do
    [ -x "$IRONKEEPER" ] && return
  done
  IRONKEEPER="$(type -P ironkeeper)"
}

# The same, or ends the script.
require_ironkeeper() {
  find_ironkeeper && return
  echo "Error: ironkeeper is not built yet. Run 'zkServer.sh start' or \
'cargo build --release'." >&2
  exit 1
}

# The same, and builds the program first if it is not there. So it does for CFG, if there is one,
# when the program cannot read its settings or lacks the TLS that they ask for: nobody else gets
# the crates for that. One that cannot be built again here says itself what it lacks.
build_ironkeeper() { # [CFG]
  local cargo tls="" what="is not built yet"
  cargo="$(PATH="$PATH:$HOME/.cargo/bin" type -P cargo)"
  if find_ironkeeper; then
    [ -n "$1" ] && [ -n "$cargo" ] || return 0
    [ "$IRONKEEPER" = "$ZOOKEEPER_PREFIX/target/release/ironkeeper" ] || return 0
    what="$(lack "$1")"
    [ -n "$what" ] || return 0
    [[ "$what" != *TLS ]] || tls=yes
  elif [ -n "$1" ] && grep -qsE '^[[:space:]]*(secureClientPort|ssl)' "$1"; then
    # A guess, without a program to ask. It saves a second build.
    tls=yes
  fi
  if [ -z "$cargo" ] || [ ! -f "$ZOOKEEPER_PREFIX/Cargo.toml" ]; then
    echo "Error: ironkeeper not found in $ZOOBINDIR or in PATH. Building it requires \
the sources and a Rust toolchain (cargo, see https://rustup.rs)." >&2
    exit 1
  fi
  echo "ironkeeper $what: building it, which takes a few minutes ..." >&2
  if ! (cd "$ZOOKEEPER_PREFIX" && "$cargo" build --release ${tls:+--features tls}) >&2; then
    echo "Error: failed to build ironkeeper." >&2
    exit 1
  fi
  require_ironkeeper
  # Only now can it be asked whether the configuration wants TLS.
  [ -z "$1" ] || [ -n "$tls" ] || build_ironkeeper "$1"
}

# What the program lacks for a configuration, if anything.
lack() { # CFG
  local asked
  if ! asked="$(ZOO_ENV_SOURCED=1 "$IRONKEEPER" setting "$1" \
    secureClientPort client.portUnification sslQuorum portUnification \
    admin.portUnification admin.forceHttps 2> /dev/null)" ||
    ! ZOO_ENV_SOURCED=1 "$IRONKEEPER" setting "$1" autocreateInTmp > /dev/null 2>&1; then
    echo "is older than these scripts"
  elif { grep -qE '^(true|[0-9])' <<< "$asked" ||
    grep -qE '^\s*metricsProvider\.httpsPort[ =:]+[0-9]' "$1"; } &&
    ! "$IRONKEEPER" version | grep -q TLS; then
    echo "was built without TLS"
  fi
}

# A setting as the server reads it; empty if there is none.
setting() { # KEY
  ZOO_ENV_SOURCED=1 "$IRONKEEPER" setting "$ZOOCFG" "$1"
}

# util-linux 2.23 has no --mountpoint.
is_listed() { # DIRECTORY --kernel|--fstab [OPTION...]
  local target
  while read -r target; do
    printf -v target %b "$target"
    [[ "$2" = --kernel || "$target" != /* ]] || target="$(realpath -m -- "$target")"
    [ "$target" != "$1" ] || return 0
  done < <(findmnt --raw --noheadings --output TARGET "${@:2}")
  return 1
}

is_mounted_at_boot() { # DIRECTORY
  is_listed "$1" --fstab --options +noauto && return 1
  is_listed "$1" --fstab ||
    [ "$(systemctl --root=/ is-enabled -- "$(systemd-escape --path "$1").mount")" = enabled ]
} 2> /dev/null

# Prints a mount point that the server needs and that is not mounted, or fails.
missing_mount() {
  local needed path
  for needed in "$ZOOCFG" "$(setting dataDir)" "$(setting dataLogDir)"; do
    [ -n "$needed" ] || continue
    path="$(realpath -m -- "$needed")"
    while [ -n "$path" ]; do
      if is_mounted_at_boot "$path" && ! is_listed "$path" --kernel; then
        printf '%s\n' "$path"
        return
      fi
      path="${path%/*}"
    done
  done
  return 1
}

require_mounts() {
  local missing
  missing="$(missing_mount 2> /dev/null)" || return 0
  echo "File system not mounted: $missing. Mount it. If it is no longer used, remove it from" \
    "/etc/fstab or disable its mount unit." >&2
  exit 1
}

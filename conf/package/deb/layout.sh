#!/bin/sh
# Checks of the host. The build copies this file into preinst and postinst, which define the
# functions refuse and stock_setting.
conf=/etc/zookeeper/conf_ironkeeper
stock=/etc/zookeeper/conf_example
defaults=/etc/default/zookeeper
data=/var/lib/zookeeper
unit=/etc/systemd/system/zookeeper.service

refuse_if_exists() { # PATH...
  for path; do
    [ ! -e "$path" ] || refuse "it cannot account for $path"
  done
}

refuse_other_configuration() {
  refuse_if_exists /etc/zookeeper/conf "$(find /etc/zookeeper -name zoo.cfg ! -path "$conf*" \
    ! -path $stock/zoo.cfg -print -quit)"
}

refuse_other_server() {
  [ ! -f $unit ] || refuse_if_exists $unit
  refuse_other_configuration
}

debian_is_enabled() {
  ls /etc/rc[2-5].d/S??zookeeper > /dev/null 2>&1
}

# Prints a variable as Debian's init script sees it.
# shellcheck disable=SC2016
debian_variable() { # NAME
  env -i PATH="$PATH" USER=zookeeper GROUP=zookeeper sh -ac '
    for file; do [ ! -e "$file" ] || . "$file" > /dev/null; done
    printenv "$0" || true' "$1" $stock/environment $defaults < /dev/null
}

require_one_configuration() {
  refuse_other_configuration
  # The removal of Debian's package has unregistered all alternatives. Only the log has them.
  for directory in $(zcat -f /var/log/alternatives.log* 2> /dev/null |
    grep -oP ' zookeeper-conf \K/\S*[^/\s]' | grep -vxF -e $stock -e $conf); do
    refuse_if_exists "$directory/zoo.cfg"
  done
  [ -f $stock/zoo.cfg ] || refuse "$stock/zoo.cfg is missing"
}

require_stock_service() {
  refuse_other_server
  refuse_if_exists "$unit".d/*.conf $stock/java.env $stock/zookeeper-env.sh
  # Root can then source these files, and their copies get no new readers.
  changed=$(find /etc/zookeeper $stock $stock/zoo.cfg $stock/environment $defaults -maxdepth 0 \
    \( ! -user root -o -perm /022 -o ! -perm -044 -o -type d ! -perm -011 \) -print -quit \
    2> /dev/null) || true
  [ -z "$changed" ] || refuse "$changed has another owner or other permissions than Debian's"
  if [ -e /etc/init.d/zookeeper ]; then
    sum=$(md5sum < /etc/init.d/zookeeper)
    dpkg-query --show --showformat '${Conffiles}' zookeeperd | grep -qF "${sum%% *}" ||
      refuse "/etc/init.d/zookeeper has been changed"
  fi
  for expected in ZOOCFG=/etc/zookeeper/conf/zoo.cfg USER=zookeeper GROUP=zookeeper \
    JAVA_TOOL_OPTIONS= JDK_JAVA_OPTIONS= _JAVA_OPTIONS=; do
    [ "$(debian_variable "${expected%%=*}")" = "${expected#*=}" ] ||
      refuse "${expected%%=*} has been changed in $stock/environment or $defaults"
  done
  flags=$(debian_variable JAVA_OPTS)
  if printf '%s\n' "$flags" | grep -hv '^\s*#' - $stock/zoo.cfg |
    grep -qE '/etc/zookeeper/conf/|(^|\s)@|dynamicConfigFile|reconfigEnabled\W*[tT]'; then
    refuse "zoo.cfg or JAVA_OPTS refers to other configuration files, or enables reconfiguration"
  fi
}

require_matching_data() {
  # What such a path means depends on the working directory and the locale.
  if { stock_setting dataDir; stock_setting dataLogDir; } | LC_ALL=C grep -qvxE '(/[ -~]*)?'; then
    refuse "dataDir or dataLogDir is relative or not ASCII"
  fi
  data_dir=$(stock_setting dataDir)
  [ "$(realpath -m "$data_dir")" = "$(realpath -m $data)" ] ||
    [ "$(stock_setting dataLogDir)" = $data ] || refuse_if_exists $data/version-2
  ! debian_is_enabled || [ -d "$data_dir/version-2" ] || refuse "no server has run in $data_dir"
  # A standalone server on a member's data would diverge from the ensemble.
  grep -q '^\s*server\.' $stock/zoo.cfg || refuse_if_exists "$data_dir/version-2/currentEpoch"
}

# Functions for rigs whose hosts are containers with systemd as PID 1, on a network that has no way out.
# The caller sets work_dir, which holds each host's root directory under the host's name, and netns_prefix.

# run_podman ARG... runs podman with all of its state in the work directory.
run_podman() {
  podman --root "$work_dir/c" --runroot "$work_dir/r" --tmpdir "$work_dir/t" \
    --storage-driver vfs --cgroup-manager cgroupfs --runtime runc "$@"
}

# build_debian DIR [PACKAGE,...] installs Debian with systemd into a directory, unless it is already there.
build_debian() {
  [ ! -e "$1/etc/debian_version" ] || return 0
  mkdir -p "$(dirname "$1")"
  mmdebstrap --quiet --variant=minbase --format=directory --include="systemd,systemd-sysv,dbus,procps${2:+,$2}" \
    bookworm "$1.$$" "${SOURCES:-/etc/apt/sources.list.d/debian.sources}"
  mv -T "$1.$$" "$1"
}

# create_switch creates the bridge that connects the hosts. Each of its ports is named after a host.
create_switch() {
  ip netns add "$netns_prefix-switch"
  ip -n "$netns_prefix-switch" link add br0 type bridge
  ip -n "$netns_prefix-switch" link set br0 up
}

# boot_host HOST ADDRESS [PODMAN_OPTION...] connects a host to the switch, and starts its systemd.
boot_host() {
  local host=$1
  local address=$2
  local netns=$netns_prefix-$host
  local max_open_files
  max_open_files=$(ulimit -Hn) # podman's default is higher than some hosts allow
  ip netns add "$netns"
  ip -n "$netns_prefix-switch" link add name "$host" type veth peer name eth0 netns "$netns"
  ip -n "$netns_prefix-switch" link set dev "$host" master br0 up
  ip -n "$netns" addr add "$address/24" dev eth0
  ip -n "$netns" link set eth0 address "$(printf '02:00:00:00:00:%02x' "${address##*.}")" up
  ip -n "$netns" link set lo up
  run_podman run -d --name "$host" --hostname "$host" --systemd=always --network="ns:/run/netns/$netns" \
    --ulimit "nofile=$max_open_files:$max_open_files" --ulimit nproc=4000:4000 \
    --cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined "${@:3}" \
    --rootfs "$work_dir/$host" /lib/systemd/systemd > /dev/null
}

# remove_hosts kills all hosts, and deletes their network.
remove_hosts() {
  local netns
  run_podman rm -fa -t 0 > /dev/null 2>&1 || true
  # Podman's helpers outlive their containers for a moment, and still write to the work directory.
  for _ in {1..300}; do
    pgrep -f -- "$work_dir/c[ /]" > /dev/null || break
    sleep 0.1
  done
  for netns in /run/netns/"$netns_prefix"-*; do
    [ ! -e "$netns" ] || ip netns del "${netns##*/}"
  done
}

//go:build system

package production

const jobWithDaemons = `
daemons:
  schedule: never
  targets: salt-1
  splay: 1s
  timeout: 4s
  command: |
    su -s /bin/sh nobody -c 'setsid -f sleep 8001 >/dev/null 2>&1'
    systemctl restart ssh
    record
    su -s /bin/sh nobody -c 'sleep 8002 | cat'
`

func spareDaemonsOnTimeout(r *rig) {
	defer r.deployJobs("timeout", jobWithDaemons)()

	r.checkManualStart("daemons", "salt-1")

	if survivors, _ := r.try("salt-1", "pgrep -axf 'sleep 8002'"); survivors != "" {
		r.Errorf("these processes have survived the timeout:\n%s", survivors)
	}
	r.run("salt-1", "systemctl is-active ssh && pkill -xf 'sleep 8001'")
}

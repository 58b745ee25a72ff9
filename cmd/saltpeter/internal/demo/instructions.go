package demo

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// printInstructions prints the demo's addresses and files, and a list of commands to try.
func (d *demo) printInstructions() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	leader := 1
	if status, err := d.client.Cluster(ctx); err == nil {
		_, _ = fmt.Sscanf(status.Value.Leader, "n%d", &leader) // best effort: the leader may change at any time
	}
	var urls []string
	for n := 1; n <= nodeCount; n++ {
		urls = append(urls, fmt.Sprintf("http://%s.%d:%d", d.Subnet, n, d.APIPort))
	}
	fmt.Fprintf(d.out, `
Saltpeter runs on three nodes. Open %[1]s/ in a browser. API: %[1]s/api/v1/status and the same on %[8]s.2 and %[8]s.3.
The leader is n%[2]d (process %[3]d). Logs: %[4]s/n?.log, jobs: %[4]s/config/demo.yaml, job logs: %[4]s/log?/

In another terminal:
  export SPCTL_ADDR=%[5]s PATH=%[6]s:$PATH
  spctl status                       # overview
  spctl cluster status               # the leader and the state of each node
  spctl start hello --follow         # start a job and watch it
  spctl runs                         # recent runs
  spctl start long                   # five minutes on two machines
  spctl logs long -f                 # follow its output, even during the next step:
  kill -9 %[3]d%[7]s # kill the leader: another takes over within two seconds, and jobs keep running
  %[4]s/start %[2]d &            # start that node again
  spctl cluster transfer-leader      # change the leader without killing it
  spctl kill $(spctl runs long --state running -o json | grep -o 'long_[0-9]*' | head -1)
  spctl maintenance on --all --for 2m --reason "trying it"
  spctl maintenance off --all
  spctl config reload                # after adding your own job file to %[4]s/config

Ctrl-C here kills the runs, then the nodes.
`, urls[0], leader, d.processes[leader].Process.Pid, d.dir, strings.Join(urls, ","), d.binDir,
		strings.Repeat(" ", 20), d.Subnet)
}

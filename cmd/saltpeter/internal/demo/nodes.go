package demo

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const nodeCount = 3

// allNodes holds the nodes' numbers. Node 1 is named n1.
var allNodes = []int{1, 2, 3}

// restartDelay is how long a stopped node stays down. It is long enough to look at the cluster without that node.
const restartDelay = 15 * time.Second

func (opts *Options) nodeIP(n int) string { return fmt.Sprintf("%s.%d", opts.Subnet, 10+n) }

// nodeAddresses returns one HOST:PORT address for each node, using the given port.
func (opts *Options) nodeAddresses(port int) (addresses []string) {
	for _, n := range allNodes {
		addresses = append(addresses, net.JoinHostPort(opts.nodeIP(n), strconv.Itoa(port)))
	}
	return addresses
}

// startNode starts node n as a child process. When that process exits, n is sent to d.nodeExits.
func (d *demo) startNode(n int) error {
	log, err := os.OpenFile(d.path("n%d.log", n), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return fmt.Errorf("start n%d: %w", n, err)
	}
	defer log.Close()

	cmd := exec.Command(d.executable,
		"-c", d.path(configDir),
		"--name", fmt.Sprint("n", n),
		"--bind", d.nodeIP(n),
		"--key-file", d.path("key"),
		"--join", strings.Join(d.nodeAddresses(d.NodePort), ","),
		"--node-file", d.path("none.yaml"), // a file without settings, in place of the host's own
		"--data-dir", d.path("n%d", n),
		"--socket", d.path("n%d.sock", n),
		"-l", d.path("log%d", n),
		"--local-state", d.path("machines"),
		"-p", strconv.Itoa(d.APIPort),
		"-w", strconv.Itoa(d.WrapperPort),
		"--node-port", strconv.Itoa(d.NodePort),
		"--gossip-port", strconv.Itoa(d.GossipPort),
	)
	// Jobs inherit the node's environment. A wrapper that is killed leaves its temporary files behind.
	cmd.Env = append(os.Environ(), dirVariable+"="+d.dir, "TMPDIR="+d.dir,
		"PATH="+d.path(programDir)+":"+os.Getenv("PATH"))
	cmd.Stderr = log

	// Give the node its own Unix session, so that it survives Ctrl-C. The demo still needs it to kill the active runs.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start n%d: %w", n, err)
	}

	go func() {
		_ = cmd.Wait() // the user may kill the node on purpose
		d.nodeExits <- n
	}()
	return nil
}

// superviseNodes restarts any node that exits, as systemd would, after waiting for restartDelay. It returns when
// ctx is done.
func (d *demo) superviseNodes(ctx context.Context) {
	due := make(chan int, nodeCount)
	for {
		select {
		case <-ctx.Done():
			return
		case n := <-d.nodeExits:
			d.printEvent("n%d has stopped. It starts again in %.0f seconds.", n, restartDelay.Seconds())
			time.AfterFunc(restartDelay, func() { due <- n })
		case n := <-due:
			if err := d.startNode(n); err != nil {
				d.printEvent("error: %v", err)
				continue
			}
			d.printEvent("n%d has started again.", n)
		}
	}
}

// tailFile returns the last five lines of a file, or the error text if the file can't be read.
func tailFile(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-5):], "\n")
}

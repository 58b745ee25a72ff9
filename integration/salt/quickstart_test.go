//go:build system

package salt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// ownHost makes what quickstart.md writes to a host's own: directories under overlays that end with the mount namespace, a network
// with the address that the document names.
const ownHost = `set -e
mount --make-rprivate /
ip link set lo up
ip addr add 10.0.1.11/32 dev lo
mount -t tmpfs quickstart "$1"
for d in etc srv var usr run; do
  mkdir -p "$1/$d/upper" "$1/$d/work"
  mount -t overlay overlay -o "lowerdir=/$d,upperdir=$1/$d/upper,workdir=$1/$d/work" "/$d"
done
mkdir -p /srv/salt /etc/salt /run/systemd
mount -t tmpfs none /run/systemd
# This network namespace can't download recommended packages.
echo 'APT::Install-Recommends "false";' > /etc/apt/apt.conf.d/99no-recommends
# Only a systemd that is process 1 can start units: this stands for it, and starts the program that the unit names.
cat > /usr/local/bin/systemctl <<'END'
#!/bin/sh
[ "$*" = "enable --now saltpeter" ] || exit 1
program=$(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/saltpeter.service)
setsid $program > /var/log/saltpeter-node.log 2>&1 &
END
chmod +x /usr/local/bin/systemctl`

// fenced are the blocks of commands in a document.
var fenced = regexp.MustCompile("(?ms)^```\n(.*?)^```$")

// TestQuickstart runs every command of docs/quickstart.md as it stands there, in its order, on a host of its own with a Salt master and
// three minions, and looks whether the runs did what the document says.
func TestQuickstart(t *testing.T) {
	if os.Getenv("SALT_RIG") == "" {
		t.Skip("needs real Salt: make integration")
	}
	if os.Getuid() != 0 {
		t.Skip("needs root, for namespaces")
	}
	dir := os.Getenv("QUICKSTART_HOST")
	if dir == "" {
		cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", os.Args[0], "-test.run", "^TestQuickstart$", "-test.v", "-test.timeout", "15m")
		cmd.Env = append(os.Environ(), "QUICKSTART_PACKAGES="+buildPackages(t), "QUICKSTART_HOST="+t.TempDir()) // what is mounted there can't be removed from within
		cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		if err := cmd.Run(); err != nil {
			t.Fatal(err)
		}
		return
	}
	if out, err := exec.Command("bash", "-c", ownHost, "ownHost", dir).CombinedOutput(); err != nil {
		t.Fatalf("make a host: %v: %s", err, out)
	}
	r := saltrig.Start(t, saltrig.Options{Masters: 1, Minions: 3, IDs: []string{"web-1", "web-2", "db-1"}, States: "/srv/salt"})
	if out, err := exec.Command("mount", "--bind", r.Masters[0].Conf, "/etc/salt").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() { endNodes(t) })
	said := follow(t, r, "docs/quickstart.md", os.Getenv("QUICKSTART_PACKAGES"))
	if t.Failed() {
		log, _ := os.ReadFile("/var/log/saltpeter-node.log")
		t.Fatalf("the node's log:\n%s", log)
	}
	for _, want := range []struct {
		text  string
		times int
	}{
		{"hello from web-1", 1}, {"hello from web-2", 1}, {"hello from db-1", 1}, // by spctl logs; and while it is followed
		{"disk of ", 2}, {"ok     wrapper", 2}, {"ok     gateway", 2},
	} {
		if n := strings.Count(said, want.text); n < want.times {
			t.Errorf("%q is said %d times", want.text, n)
		}
	}
	for _, bad := range []string{"fail ", "warning:", "error:"} {
		if after := said[strings.Index(said, "spctl doctor"):]; strings.Contains(after, bad) {
			t.Errorf("%q is said", bad)
		}
	}
}

// buildPackages makes what a release has for this host, and gives the directory in which it is.
func buildPackages(t *testing.T) string {
	t.Helper()
	root, err := rig.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cmd := exec.Command(root+"/deploy/packages/build", dir)
	cmd.Env = append(os.Environ(), "ARCHES=amd64", "KINDS=deb", "COMPRESS=gzip", "SBOM=no")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make packages: %v: %s", err, out)
	}
	return dir
}

// follow does what a document says in a directory, and gives the transcript. A command that fails ends it.
func follow(t *testing.T, r *saltrig.Rig, doc, dir string) string {
	t.Helper()
	root, err := rig.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, doc))
	if err != nil {
		t.Fatal(err)
	}
	blocks := fenced.FindAllStringSubmatch(string(text), -1)
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands", doc)
	}
	var said strings.Builder
	for _, b := range blocks {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
		cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", b[1])
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+r.Bin+":"+os.Getenv("PATH"))
		cmd.WaitDelay = 5 * time.Second
		out, err := cmd.CombinedOutput()
		cancel()
		said.WriteString(b[1] + string(out))
		t.Logf("\n$ %s\n%s", strings.ReplaceAll(strings.TrimSpace(b[1]), "\n", "\n$ "), out)
		if err != nil {
			t.Errorf("%s: %v", doc, err)
			break
		}
	}
	return said.String()
}

// endNodes ends the nodes that were started in this network namespace, which is this test's own.
func endNodes(t *testing.T) {
	own, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	procs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range procs {
		ns, _ := os.Readlink(p + "/ns/net") // it may have ended
		comm, _ := os.ReadFile(p + "/comm")
		if pid, err := strconv.Atoi(filepath.Base(p)); err == nil && ns == own && string(comm) == "saltpeter\n" {
			if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
				t.Error(err)
			}
			for end := time.Now().Add(20 * time.Second); syscall.Kill(pid, 0) == nil && !zombie(p); time.Sleep(50 * time.Millisecond) {
				if time.Now().After(end) {
					t.Errorf("node %d does not end", pid)
					break
				}
			}
		}
	}
}

// zombie reports whether a process has ended, where nobody reaps it.
func zombie(proc string) bool {
	stat, err := os.ReadFile(proc + "/stat")
	_, state, ok := strings.Cut(string(stat), ") ")
	return err != nil || !ok || strings.HasPrefix(state, "Z")
}

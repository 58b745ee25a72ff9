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
	"github.com/syscollective/saltpeter/internal/test/await"
)

// isolateHostScript isolates the host from the commands in quickstart.md. It covers the directories that they write to
// with overlays, which disappear with the mount namespace, and adds the IP address that the document uses.
const isolateHostScript = `set -e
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

// codeBlockPattern matches a fenced block of commands in a Markdown document.
var codeBlockPattern = regexp.MustCompile("(?ms)^```\n(.*?)^```$")

// TestQuickstart runs every command in docs/quickstart.md, unchanged and in order, on an isolated host with a Salt
// master and three minions. It checks that the runs produce the output that the document describes.
func TestQuickstart(t *testing.T) {
	t.Parallel()
	if os.Getenv("SALT_RIG") == "" {
		t.Skip("needs real Salt: make integration")
	}
	if os.Getuid() != 0 {
		t.Skip("needs root, for namespaces")
	}
	dir := os.Getenv("QUICKSTART_HOST")
	if dir == "" {
		cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", os.Args[0],
			"-test.run", "^TestQuickstart$", "-test.v")
		// The parent process creates the host's directory, because the child can't remove it while it is a mount point.
		cmd.Env = append(os.Environ(), "QUICKSTART_PACKAGES="+buildPackages(t), "QUICKSTART_HOST="+t.TempDir())
		cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		if err := cmd.Run(); err != nil {
			t.Fatal(err)
		}
		return
	}
	if out, err := exec.Command("bash", "-c", isolateHostScript, "ownHost", dir).CombinedOutput(); err != nil {
		t.Fatalf("isolate the host: %v: %s", err, out)
	}
	saltRig := saltrig.Start(t, saltrig.Options{
		Masters: 1, Minions: 3, IDs: []string{"web-1", "web-2", "db-1"}, States: "/srv/salt",
	})
	if out, err := exec.Command("mount", "--bind", saltRig.Masters[0].Conf, "/etc/salt").CombinedOutput(); err != nil {
		t.Fatalf("bind-mount /etc/salt: %v: %s", err, out)
	}
	t.Cleanup(func() { stopNodes(t) })
	transcript := runDocumentCommands(t, saltRig, "docs/quickstart.md", os.Getenv("QUICKSTART_PACKAGES"))
	if t.Failed() {
		log, _ := os.ReadFile("/var/log/saltpeter-node.log")
		t.Fatalf("the node's log:\n%s", log)
	}
	for _, want := range []struct {
		text  string
		times int
	}{
		// These are printed by spctl logs, and while following the run.
		{"hello from web-1", 1}, {"hello from web-2", 1}, {"hello from db-1", 1},
		{"disk of ", 2}, {"ok     wrapper", 2}, {"ok     gateway", 2},
	} {
		if n := strings.Count(transcript, want.text); n < want.times {
			t.Errorf("%q appears only %d times in the transcript", want.text, n)
		}
	}
	for _, unwanted := range []string{"fail ", "warning:", "error:"} {
		if after := transcript[strings.Index(transcript, "spctl doctor"):]; strings.Contains(after, unwanted) {
			t.Errorf("the transcript contains %q after spctl doctor", unwanted)
		}
	}
}

// buildPackages builds the amd64 Debian packages of a release and returns the directory that contains them.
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

// runDocumentCommands runs the code blocks of the document doc in dir, and returns a transcript of the commands and
// their output. It stops at the first command that fails.
func runDocumentCommands(t *testing.T, saltRig *saltrig.Rig, doc, dir string) string {
	t.Helper()
	root, err := rig.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, doc))
	if err != nil {
		t.Fatal(err)
	}
	blocks := codeBlockPattern.FindAllStringSubmatch(string(text), -1)
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands", doc)
	}
	var transcript strings.Builder
	for _, block := range blocks {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
		cmd := exec.CommandContext(ctx, "bash", "-c", rig.AsPasted(block[1]))
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+saltRig.Bin+":"+os.Getenv("PATH"))
		cmd.WaitDelay = 5 * time.Second
		out, err := cmd.CombinedOutput()
		cancel()
		transcript.WriteString(block[1] + string(out))
		t.Logf("\n$ %s\n%s", strings.ReplaceAll(strings.TrimSpace(block[1]), "\n", "\n$ "), out)
		if err != nil {
			t.Errorf("%s: %v", doc, err)
			break
		}
	}
	return transcript.String()
}

// stopNodes stops every node in the current network namespace, which only this test uses.
func stopNodes(t *testing.T) {
	testNetNS, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	procDirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		t.Fatal(err)
	}
	for _, procDir := range procDirs {
		netNS, _ := os.Readlink(procDir + "/ns/net") // the process may have exited
		comm, _ := os.ReadFile(procDir + "/comm")
		pid, err := strconv.Atoi(filepath.Base(procDir))
		if err == nil && netNS == testNetNS && string(comm) == "saltpeter\n" {
			if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
				t.Error(err)
			}
			deadline := time.Now().Add(await.Limit)
			for syscall.Kill(pid, 0) == nil && !hasExited(procDir) {
				if time.Now().After(deadline) {
					t.Errorf("node process %d did not exit", pid)
					break
				}
				time.Sleep(50 * time.Millisecond)
			}
		}
	}
}

// hasExited reports whether the process with the /proc directory procDir is gone, or is a zombie that has not been
// reaped.
func hasExited(procDir string) bool {
	stat, err := os.ReadFile(procDir + "/stat")
	_, state, ok := strings.Cut(string(stat), ") ")
	return err != nil || !ok || strings.HasPrefix(state, "Z")
}

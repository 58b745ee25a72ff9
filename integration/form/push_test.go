//go:build system

package form

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// writePush gives a directory as a person has it: the cluster's files with a job more, saved as Windows does.
func (r *formed) writePush(name, job string) (dir string) {
	r.t.Helper()
	text, err := os.ReadFile(r.dir + "/config/jobs.yaml")
	dir = r.dir + "/" + name
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	text = append(text, job+": {schedule: never, targets: m1, command: hostname}\n"...)
	if err == nil {
		err = os.WriteFile(dir+"/jobs.yaml", append([]byte("\uFEFF"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...), 0o600)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return dir
}

// prints runs spctl on a node and wants texts in what it prints.
func (r *formed) prints(i, code int, args []string, want ...string) string {
	r.t.Helper()
	got := r.spctl(i, code, args...)
	for _, text := range want {
		if !strings.Contains(got, text) {
			r.t.Errorf("n%d: spctl %s: want %q\n%s", i, strings.Join(args, " "), text, got)
		}
	}
	return got
}

// TestPushFromAnyNode goes an operator's way: files are pushed through a node that doesn't lead, and stay in force when the leader dies at once, when a node
// starts again and when the nodes' files change, until these count again. A job that is due every second misses nothing.
func TestPushFromAnyNode(t *testing.T) {
	r := newRig(t)
	leader := r.form()
	from := time.Now()
	follower, other := leader%3+1, (leader+1)%3+1
	dir, late := r.writePush("mine", "fresh"), r.writePush("late", "other")

	dry := r.prints(follower, 0, []string{"config", "push", dir, "--dry-run"}, "+ fresh\n", "nothing was changed")
	base := regexp.MustCompile(`--from (\d+)`).FindStringSubmatch(dry)
	if base == nil {
		t.Fatal(dry)
	}
	r.prints(follower, 0, []string{"config", "push", dir, "--from", base[1]}, "is active, with 3 jobs")
	r.stop(leader, syscall.SIGKILL)
	r.until("the next leader has it", func(ctx context.Context) (bool, error) {
		got, err := r.nodes[other].Job(ctx, "fresh")
		return err == nil && got.Value.Command == "hostname", err
	})
	r.prints(other, 5, []string{"config", "push", late, "--from", base[1]}, "they would add other; remove fresh", "the changes since revision "+base[1]+": remove fresh")

	r.addJob("waits: {schedule: never, targets: m1, command: date}\n")
	r.start(leader, r.addr(1), r.addr(2), r.addr(3))
	r.healthy(leader)
	r.prints(leader, 8, []string{"config", "reload"}, "the files are ignored until you run: spctl config source files", "add waits")
	r.prints(leader, 0, []string{"config", "source"}, "pushed by ", "files differ from the active configuration")
	r.prints(leader, 3, []string{"jobs", "show", "waits"})

	r.prints(other, 0, []string{"config", "source", "files", "--dry-run"}, "+ waits\n", "- fresh\n", "nothing was changed")
	r.prints(other, 0, []string{"config", "source", "files"}, " are active")
	r.prints(follower, 0, []string{"jobs", "show", "waits"}, "date")
	r.prints(follower, 3, []string{"jobs", "show", "fresh"})
	r.prints(follower, 0, []string{"config", "history"}, "(pushed)", "(by ")
	back := time.Now()
	r.until("the job goes on", func(ctx context.Context) (bool, error) {
		list, err := r.nodes[follower].Runs(ctx, url.Values{"job": {"tick"}}, 1)
		return len(list.Items) == 1 && list.Items[0].Scheduled.Time().After(back.Add(2*time.Second)), err
	})
	r.ticks(from)
}

// pushIsRefused holds a push to be refused while a member does not know it.
func (r *formed) pushIsRefused(i int, tooOld string) {
	r.t.Helper()
	dir := r.writePush(fmt.Sprintf("refused-%d", i), "fresh")
	r.until("the refusal names "+tooOld, func(context.Context) (bool, error) {
		got := r.spctl(i, 5, "config", "push", dir)
		return strings.Contains(got, "spctl config push: node "+tooOld+" (") && strings.Contains(got, "upgrade it first"), fmt.Errorf("%s", got)
	})
}

package failure

import (
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// endings holds the ends of failed commands' outputs. The line that starts with ">" is the message.
var endings = map[string]string{
	"exit trap":     ">ERROR: the export has no rows\ncleaning up\ndone.\nexit status 1",
	"unknown trap":  ">ERROR: the export has no rows\nRemoving the snapshot\nSending statistics",
	"own summary":   ">mount: /backup: can't find in /etc/fstab.\nERROR: backup failed at line 12",
	"failed rm":     ">FATAL: wrong schema\nrm: cannot remove 'lock': No such file or directory",
	"xtrace":        "+ echo start\n>x.sh: line 4: DIR: unbound variable\n++ echo error\n",
	"earlier error": "error: cache is missing\nrebuilding the cache\n>error: the index is corrupt",
	"warning after": ">ERROR wrong checksum\n2026-01-02 03:04:05 WARN failed to send metrics",
	"counts":        ">cannot lock the table\nchecked 14 tables, 0 errors\nlog: /var/log/error.log",
	"retries":       ">error: the server is in recovery\nconnection refused, retrying\nBackup failed",
	"colors":        "\x1b[32mok\x1b[0m\n>\x1b[1;31merror\x1b[0m: the plan is stale\n\x1b[0m\n",
	"only a reset":  ">\x1b[31mthe plan is stale\n\x1b[0m",
	"Python": `Traceback (most recent call last):
  File "load.py", line 3, in <module>
    rows = index["day"]
           ~~~~~^^^^^^^
KeyError: 'day'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "load.py", line 5, in <module>
    raise ValueError("no index")
>ValueError: no index
done.`,
	"Python's subprocess": `>ls: cannot access '/data': No such file or directory
Traceback (most recent call last):
  File "/usr/lib/python3.11/subprocess.py", line 571, in run
    raise CalledProcessError(retcode, process.args,
subprocess.CalledProcessError: Command '['ls', '/data']' returned non-zero exit status 2.`,
	"Java": `Exception in thread "main" java.lang.RuntimeException: could not load settings
	at App.main(App.java:1)
>Caused by: java.lang.NullPointerException
` + strings.Repeat("\tat org.example.ErrorHandler.invoke(ErrorHandler.java:12) ~[app.jar:1.0]\n", 60) + "\t... 1 more",
	"Go": `>panic: assignment to entry in nil map

goroutine 1 [running]:
main.(*ErrorList).add(0x0)
	/src/errors.go:3 +0x28
exit status 2`,
	"JavaScript": `    throw err;
    ^

>Error: ENOENT: no such file or directory, open '/etc/app.json'
    at Object.openSync (node:fs:573:18)
    at node:internal/main/eval_string:51:3 {
  errno: -2,
  code: 'ENOENT',
}

Node.js v20.1.0`,
	"rsync": `>rsync: [sender] change_dir "/data" failed: No such file or directory (2)

sent 19 bytes  received 46 bytes  130.00 bytes/sec
rsync error: some files/attrs were not transferred (see previous errors) (code 23) at main.c(1394) [sender=3.2.7]`,
	"tar": ">tar: a.tar: Cannot write: No space left on device\ntar: Error is not recoverable: exiting now",
	"apt": `>E: Failed to fetch http://mirror.example/a.deb  404  Not Found
E: Unable to fetch some archives, maybe run apt-get update or try with --fix-missing?`,
	"pg_dump": `pg_dump: error: Dumping the contents of table "a" failed: PQgetResult() failed.
>pg_dump: detail: Error message from server: ERROR:  invalid page in block 7
pg_dump: detail: Command was: COPY public.errors (id) TO stdout;`,
	"systemctl": `>Job for app.service failed because the control process exited with error code.
See "systemctl status app.service" and "journalctl -xeu app.service" for details.`,
	"trap that rolls back": ">ERROR: quota reached\nAn error occurred, rolling back\nrollback complete",
	"trap that cleans up":  ">ERROR: quota reached\n[2026-01-02 03:00:01] Script failed, cleaning up old files",
	"trap that notifies":   ">ERROR: quota reached\nSending failure notification to ops",
	"error that exits":     "reading\n>Cannot find app.conf, exiting",
	"trap without mail":    ">ERROR: the replica lags\n./check: line 2: mailx: command not found",
	"unittest":             ">AssertionError: 3 != 4 : wrong total\n-----\nRan 1 test in 0.1s\n\nFAILED (failures=1)",
	"final status":         ">dump: can't open the socket\nBackup finished with errors at 03:00",
	"syslog format": ">Jan  2 03:00:01 db1 sync[71]: rsync: write error: Broken pipe (32)\n" +
		"Jan  2 03:00:01 db1 sync[71]: rsync error: error in socket IO (code 10)",
	"make":             ">cp: cannot stat 'a': No such file or directory\nmake: *** [Makefile:2: all] Error 1",
	"Salt states":      "failed cmd.run b: disk full\n>failed service.running nginx: Job for nginx.service failed",
	"closing line":     ">ValueError: the descriptor is negative\nFailed to execute script report",
	"block of errors":  ">error: web.conf has no endscript\nerror: found an error in web.conf, skipping",
	"far from the end": ">upload failed: a.gz (AccessDenied)\n" + strings.Repeat("upload: part\n", 45),
	"German":           ">tar: /srv/key.pem: Funktion open fehlgeschlagen: Keine Berechtigung\nSicherung beendet",
	"Salt drift":       "would change pkg.removed missing\n>would change file.managed motd",
}

func TestFindMessageInEndings(t *testing.T) {
	for name, marked := range endings {
		before, after, _ := strings.Cut("\n"+marked, "\n>")
		want, _, _ := strings.Cut(plain.StripEscapes(after), "\n")
		for _, newline := range []string{"\n", "\r\n"} {
			if got := messageOf(strings.ReplaceAll(before+"\n"+after, "\n", newline)); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}

func TestFindMessageEditsLines(t *testing.T) {
	for output, want := range map[string]string{
		"":              "",
		"cleaning up\n": "cleaning up",
		"start\nthe replica lags\nUnmounting\ndone.\n":           "the replica lags / Unmounting",
		"the replica lags\nBackup failed\nUnmounting\n":          "the replica lags / Backup failed",
		"error: old\n" + strings.Repeat("copied\n", maxLookBack): "error: old",
		"10%\r50%\rerror: the link is down\r\x1b[K\n":            "error: the link is down",
		"\r  0  0 --:--:-- 0curl: (22) The requested URL returned error: 503\n": "curl: (22) The requested URL " +
			"returned error: 503",
		"dpkg: error processing package a (--configure):\n it depends on b\nErrors were encountered while " +
			"processing:\n a\nE: Sub-process /usr/bin/dpkg returned an error code (1)": "dpkg: error processing " +
			"package a (--configure): it depends on b",
	} {
		if got := messageOf(output); got != want {
			t.Errorf("%q: got %q, want %q", output, got, want)
		}
	}
}

func TestMessageOf(t *testing.T) {
	const output = "error: no rows\ndone\n"
	for _, c := range []struct {
		target model.Target
		want   string
	}{
		{model.Target{State: model.Failed}, "error: no rows"},
		{model.Target{State: model.Failed, Signal: 9, Text: "out of memory"}, "out of memory"},
		{model.Target{State: model.Failed, Text: "secret PW: empty"}, "error: no rows (secret PW: empty)"},
		{model.Target{State: model.Failed, Signal: 9}, "ended by signal 9, after: done"},
		{model.Target{State: model.TimedOut, Text: "timed out"}, "timed out"},
		{model.Target{State: model.OK}, "done"},
		{model.Target{State: model.Started}, "done"},
	} {
		if got := MessageForTarget(&c.target, output, nil, nil); got != c.want {
			t.Errorf("%s: got %q, want %q", c.target.State, got, c.want)
		}
	}
}

func TestMessageIgnoresLinesOfLastSuccess(t *testing.T) {
	const start = "fatal: not a git repository\nDumping 14 tables on db1\n"
	usual := ParseUsualLines(strings.ReplaceAll(start, "14 tables on db1", "12 tables on db2")+"Sent\n", "db2")
	failed := model.Target{Machine: "db1", State: model.Failed}

	got := MessageForTarget(&failed, start+"Die Sicherung ist zu groß\nSent\n", nil, usual)

	if want := "Die Sicherung ist zu groß"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMessageIsSearchedBeforeTail(t *testing.T) {
	tail := strings.Repeat("copied a file\n", TailBytes/10)
	failed := model.Target{State: model.Failed, StoredBytes: 2 * TailBytes}

	got := MessageForTarget(&failed, tail, func(uint64) string { return "cp: a: Permission denied\n" + tail }, nil)

	if want := "cp: a: Permission denied"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func BenchmarkFindMessage(b *testing.B) {
	var outputs []string
	for i := range 1000 {
		outputs = append(outputs, strings.Repeat(fmt.Sprintf("copied %d files\n", i), 50)+endings["rsync"])
	}
	for name, find := range map[string]func(string) string{"last-line": LastLine, "message": messageOf} {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				find(outputs[i%len(outputs)])
			}
		})
	}
}

func messageOf(output string) string {
	message, _ := findMessage(output, "", nil)
	return message
}

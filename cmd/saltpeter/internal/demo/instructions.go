package demo

import (
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// printInstructions prints the demo's address and three things to try. The text fits a terminal of 80 columns and 24
// lines.
func (d *demo) printInstructions() {
	d.printf(`
Saltpeter runs on three nodes: open http://%s/
The %d jobs, %d machines and their history are sample data. Your own jobs
really run on this computer. Its other users can only look.

In another terminal:
  . %s
1. See a failover, with the page open:
  kill-leader
2. Find the cause of a failure:
  spctl why backup-orders
3. Run your own job:
  echo 'hi: {schedule: never, targets: web-*, command: date}' > "$JOBS/hi.yaml"
  spctl config reload && spctl start hi --follow

Notifications appear below. Ctrl-C stops the demo and removes its files.
`, d.address(), len(d.files.Jobs), len(d.files.Settings.LocalMinions), plain.ShellQuote(d.path(shellSetupFile)))
}

// printEvent prints a message on its own line, after the current time of day.
func (d *demo) printEvent(format string, args ...any) {
	d.printf("%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// printNotification prints a notification that the cluster sent to "ops-chat", the demo's simulated chat channel.
func (d *demo) printNotification(message notification) {
	const maxTitleBytes = 200
	for _, change := range message.Changes {
		d.printEvent("ops-chat: %s", plain.SingleLine(change.Title, maxTitleBytes))
	}
}

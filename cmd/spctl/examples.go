package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples holds the example command lines for each command's help. The key is the full command, such as "spctl jobs
// show". The tests run every example.
var examples = map[string]string{
	"spctl": "spctl report                 # what failed last night?\n" +
		"spctl why backup             # why, and what to do\n" +
		"spctl start backup --follow  # run it again, and watch",
	"spctl status":       "spctl status",
	"spctl report":       "spctl report --since 18:00\nspctl report --until '2026-11-14 06:00'",
	"spctl why":          "spctl why backup\nspctl why backup --at 02:00",
	"spctl machines":     "spctl machines web\nspctl machines --failing --since 7d",
	"spctl activity":     "spctl activity\nspctl activity --person mira --kind start,kill",
	"spctl tonight":      "spctl tonight\nspctl tonight backup --group db",
	"spctl jobs":         "spctl jobs --failing\nspctl jobs pg_dump\nspctl jobs db07 --group db",
	"spctl jobs show":    "spctl jobs show backup",
	"spctl jobs targets": "spctl jobs targets backup",
	"spctl jobs explain": "spctl jobs explain backup\n" +
		"spctl jobs explain --expr '30 2 * * mon-fri' --timezone Europe/Zurich",
	"spctl jobs skips":   "spctl jobs skips backup",
	"spctl jobs planned": "spctl jobs planned\nspctl jobs planned backup",
	"spctl jobs pause":   "spctl jobs pause backup --for 2h --reason 'new disks'",
	"spctl jobs resume":  "spctl jobs resume backup",
	"spctl jobs known":   "spctl jobs known backup --reason 'disk is ordered' --for 3d",
	"spctl exec": "spctl exec 'web-*' --note 'ticket 4711' -- systemctl restart nginx\n" +
		"spctl exec 'G@os:Debian' --type compound --at-once 10 'df -h | tail -1'",
	"spctl resources": "spctl resources",
	"spctl start": "spctl start backup --follow\nspctl start deploy VERSION=1.4\n" +
		"spctl start backup -m db07,db19\nspctl start backup --failed\n" +
		"spctl start backup --failed-of backup_1795399500\n" +
		"spctl start deploy VERSION=1.4 --at 02:00",
	"spctl runs":          "spctl runs --state unsuccessful --since 18:00\nspctl runs backup -m db07 --since 3d",
	"spctl runs show":     "spctl runs show backup_1795399500\nspctl runs show backup",
	"spctl runs machines": "spctl runs machines backup_1795399500",
	"spctl logs":          "spctl logs backup\nspctl logs backup_1795399500 --failed\nspctl logs backup -f",
	"spctl search": "spctl search 'No space left' --since 7d\n" +
		"spctl search -iE 'timeout|no space' -m 'db*'",
	"spctl states":           "spctl states --since 18:00\nspctl states nginx --result failed --since 7d",
	"spctl messages":         "spctl messages --since 18:00\nspctl messages -i space --since 30d",
	"spctl events":           "spctl events -f --topics runs,skips",
	"spctl notify":           "spctl notify",
	"spctl notify test":      "spctl notify test ops",
	"spctl kill":             "spctl kill backup\nspctl kill backup_1795399500 -m db07",
	"spctl maintenance":      "spctl maintenance",
	"spctl maintenance show": "spctl maintenance show",
	"spctl maintenance on": "spctl maintenance on -m 'web-*' --for 2h --reason 'new kernel'\n" +
		"spctl maintenance on --group db --from 22:00 --until 06:00",
	"spctl maintenance off":         "spctl maintenance off -m 'web-*'",
	"spctl doctor":                  "spctl doctor\nspctl doctor web-1 db07\nspctl doctor --all",
	"spctl cluster":                 "spctl cluster",
	"spctl cluster status":          "spctl cluster status",
	"spctl cluster ca":              "spctl cluster ca",
	"spctl cluster members":         "spctl cluster members",
	"spctl cluster health":          "spctl cluster health",
	"spctl cluster wait":            "spctl cluster wait --can-stop sp-2 --timeout 10m",
	"spctl cluster init":            "spctl cluster init",
	"spctl cluster moved":           "spctl cluster moved",
	"spctl cluster transfer-leader": "spctl cluster transfer-leader sp-2",
	"spctl cluster remove":          "spctl cluster remove sp-3",
	"spctl cluster leave":           "spctl cluster leave",
	"spctl cluster recover":         "spctl cluster recover /var/lib/saltpeter",
	"spctl snapshot save":           "spctl snapshot save monday.backup",
	"spctl snapshot inspect":        "spctl snapshot inspect monday.backup",
	"spctl snapshot restore":        "spctl snapshot restore monday.backup --dry-run",
	"spctl token list":              "spctl token list",
	"spctl token create": "spctl token create ci --role operator --expires 90d\n" +
		"spctl token create dba --role operator:db,web",
	"spctl token revoke":        "spctl token revoke ci",
	"spctl whoami":              "spctl whoami",
	"spctl keygen":              "(umask 077; spctl keygen > /etc/saltpeter.key)",
	"spctl config check":        "spctl config check /etc/saltpeter\nspctl config check --online",
	"spctl config push":         "spctl config push jobs --dry-run\nspctl config push jobs",
	"spctl config source":       "spctl config source",
	"spctl config source files": "spctl config source files --dry-run",
	"spctl config reload":       "spctl config reload",
	"spctl config history":      "spctl config history",
	"spctl import crontab": "spctl import crontab /etc/crontab /etc/cron.d /var/spool/cron/crontabs\n" +
		"spctl import crontab web-1=web-1.crontab web-2=web-2.crontab\n" +
		"spctl import crontab --minions 'web-*' --write /etc/saltpeter",
	"spctl import salt":      "spctl import salt --minions 'web-*' --timezone Europe/Zurich > jobs.yaml",
	"spctl import saltpeter": "spctl import saltpeter /etc/saltpeter",
	"spctl version":          "spctl version",
	"spctl import":           "spctl import crontab /etc/crontab",
	"spctl shadow":           "spctl shadow report --old-logs /var/log/saltpeter",
	"spctl shadow report": "spctl shadow report --old-logs /var/log/saltpeter\n" +
		"spctl shadow report --old-documents https://reader@es-1:9200 --since 7d",
	"spctl config":   "spctl config check",
	"spctl snapshot": "spctl snapshot save monday.backup",
	"spctl token":    "spctl token list",
}

// addExamples adds the examples to the help of cmd and all its subcommands.
func addExamples(cmd *cobra.Command) {
	if text := examples[cmd.CommandPath()]; text != "" {
		cmd.Example = "  " + strings.ReplaceAll(text, "\n", "\n  ")
	}
	for _, sub := range cmd.Commands() {
		addExamples(sub)
	}
}

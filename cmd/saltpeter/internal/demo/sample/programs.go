package sample

import (
	"fmt"
	"hash/crc32"
	"time"
)

// The programs in this file use these helpers from call.go:
//
//	c.succeed(usualDuration, outputLines...)
//	c.fail(exitCode, usualDuration, outputLines...)
//	c.isInPastPeriod(startBeforeDemo, length)
//	progressLines(format, steps, total)

// programs holds the demo's simulated programs by name. They come first in the PATH of every job, even a job that the
// user adds. To avoid shadowing real programs, all names except salt-call are made up.
var programs = map[string]func(*SimulatedProgramCall) ProgramResult{
	"bill-customers":    successfulProgram(3*time.Minute, "%d invoices created and sent", 180, 260),
	"compress-logs":     successfulProgram(12*time.Second, "%d log files compressed", 14, 40),
	"copy-to-storage":   simulateBackupCopy,
	"delete-core-dumps": simulateCoreDumpCleanup,
	"disk-usage":        simulateDiskUsage,
	"download-rates":    simulateRatesDownload,
	"drop-sessions":     successfulProgram(2*time.Second, "%d sessions removed", 200, 900),
	"dump-database":     simulateDatabaseDump,
	"export-table": successfulProgram(7*time.Minute,
		"%d orders written to /srv/export/orders.csv", 41000, 52000),
	"flush-outbox":         successfulProgram(4*time.Second, "%d messages sent, 0 deferred", 40, 320),
	"has-new-kernel":       simulateKernelCheck,
	"import-stock":         simulateStockImport,
	"index-catalog":        simulateCatalogIndexing,
	"install-release":      simulateReleaseInstall,
	"learn-synonyms":       successfulProgram(4*time.Minute, "%d synonyms added", 3, 40),
	"load-table":           simulateTableLoad,
	"mail-report":          successfulProgram(40*time.Second, "sales report sent to %d recipients", 12, 12),
	"mail-subscribers":     successfulProgram(9*time.Minute, "newsletter sent to %d subscribers", 83000, 84000),
	"make-thumbnails":      successfulProgram(25*time.Second, "%d photos resized", 20, 90),
	"move-to-object-store": simulateObjectStoreMove,
	"preload-products":     successfulProgram(45*time.Second, "%d products cached", 5000, 5000),
	"pretend-restart":      successfulProgram(time.Second, "stopping %d services", 31, 36),
	"probe-url":            successfulProgram(200*time.Millisecond, "200 OK in %d ms", 70, 190),
	"renew-tls":            simulateTLSRenewal,
	"replica-lag":          successfulProgram(time.Second, "the replica is %d ms behind", 4, 380),
	"salt-call":            simulateSaltCall,
	"ship-wal":             successfulProgram(5*time.Second, "%d segments archived", 3, 19),
	"upgrade-packages":     simulatePackageUpgrade,
	"vacuum-tables":        simulateVacuum,
	"write-sitemap":        successfulProgram(50*time.Second, "%d URLs written to sitemap.xml", 182000, 183000),
}

// successfulProgram returns a simulated program that prints one line and succeeds after about the given duration. The
// line is fmt.Sprintf(format, n), where n is a random number between low and high.
func successfulProgram(usual time.Duration, format string, low, high int) func(*SimulatedProgramCall) ProgramResult {
	return func(c *SimulatedProgramCall) ProgramResult {
		return c.succeed(usual, fmt.Sprintf(format, c.randomBetween(low, high)))
	}
}

func simulateDatabaseDump(c *SimulatedProgramCall) ProgramResult {
	lines := []string{`pg_dump: dumping contents of table "customers"`, `pg_dump: dumping contents of table "orders"`}
	if c.isDiskFull() {
		lines = append(lines,
			"pg_dump: error: could not write to /var/backups/orders.dump: No space left on device",
			"removing the incomplete dump")
		return c.fail(1, 2*time.Second, lines...)
	}
	lines = append(lines,
		`pg_dump: dumping contents of table "payments"`,
		fmt.Sprintf("wrote /var/backups/orders.dump (%d MB)", c.randomBetween(410, 440)))
	return c.succeed(3*time.Second, lines...)
}

func simulateDiskUsage(c *SimulatedProgramCall) ProgramResult {
	if c.isDiskFull() {
		return c.fail(2, time.Second, "CRITICAL: /var is 100% full; the largest directory is /var/crash (212 GB)")
	}
	percent := 30 + crc32.ChecksumIEEE([]byte(c.Machine))%35
	return c.succeed(time.Second, fmt.Sprintf("/var is %d%% full", percent))
}

func simulateCoreDumpCleanup(c *SimulatedProgramCall) ProgramResult {
	if !c.isDiskFull() {
		return c.succeed(time.Second, "no core dumps in /var/crash")
	}
	result := c.succeed(2*time.Second, "deleting 53 core dumps in /var/crash", "212 GB freed")
	result.CleansDisk = true
	return result
}

// simulateBackupCopy simulates copying a directory to the backup storage, which only one job can use at a time. The
// copy is slow on purpose, so that the demo shows the "backup-uploads" job waiting for the "backup-warehouse" job.
func simulateBackupCopy(c *SimulatedProgramCall) ProgramResult {
	if c.firstArg() == "/srv/uploads" {
		return c.succeed(35*time.Minute, progressLines("%d of %d GB copied", 10, c.randomBetween(310, 320))...)
	}
	return c.succeed(48*time.Minute, progressLines("%d of %d GB copied", 10, c.randomBetween(520, 540))...)
}

// simulateVacuum prints a long output, with two warnings that only a search finds.
func simulateVacuum(c *SimulatedProgramCall) ProgramResult {
	var lines []string
	for n := 1; n <= 2000; n++ {
		line := fmt.Sprintf("INFO: orders_%04d: %d dead rows removed", n, c.randomBetween(200, 700))
		if n == 412 || n == 1377 {
			line = fmt.Sprintf("WARNING: skipping orders_%04d, which another session has locked", n)
		}
		lines = append(lines, line)
	}
	return c.succeed(80*time.Minute, append(lines, "1998 of 2000 partitions vacuumed")...)
}

// simulateRatesDownload simulates an unreliable download of exchange rates. Every seventh hour, the scheduled run
// fails, and its retry a minute later succeeds.
func simulateRatesDownload(c *SimulatedProgramCall) ProgramResult {
	// Don't fail in the last minutes of the history, because a retry that is still pending at its end is canceled.
	endsHistory := c.isInPastPeriod(5*time.Minute, 5*time.Minute)
	isOutage := c.Time.Minute() == 7 && c.Time.Hour()%7 == 3 // the job is scheduled for minute 7
	if isOutage && !endsHistory {
		return c.fail(22, 5*time.Second, "curl: (22) The requested URL returned error: 503")
	}
	return c.succeed(2*time.Second, fmt.Sprintf("31 rates updated; 1 EUR = 1.%04d USD", c.randomBetween(810, 890)))
}

func simulateStockImport(c *SimulatedProgramCall) ProgramResult {
	download := "downloading " + c.firstArg()
	if c.timeBeforeDemoStart() <= 3*day {
		return c.fail(60, time.Second, download, "curl: (60) SSL certificate problem: certificate has expired")
	}
	return c.succeed(20*time.Second, download, fmt.Sprintf("%d stock levels updated", c.randomBetween(7000, 9000)))
}

// simulateCatalogIndexing simulates indexing a growing product catalog. It gets slower over the last six days of the
// sample history.
func simulateCatalogIndexing(c *SimulatedProgramCall) ProgramResult {
	// growth rises from 0, six days before the demo's start, to 1 at the start.
	const growthHours = 6 * 24
	hoursLeft := max(c.timeBeforeDemoStart().Hours(), 0)
	growth := 1 - min(hoursLeft/growthHours, 1)
	usual := 18*time.Minute + time.Duration(growth*float64(36*time.Minute))
	products := 182000 + int(growth*95)*1000
	return c.succeed(usual, progressLines("%d of %d products indexed", 10, products)...)
}

// brokenRelease is the version of the sample shop that fails to install, which stops its deployment after the first
// batch of machines.
const brokenRelease = "4.18.0"

func simulateReleaseInstall(c *SimulatedProgramCall) ProgramResult {
	version := c.firstArg()
	lines := []string{"leaving the load balancer", "installing shop " + version, "restarting the shop"}
	if version == brokenRelease {
		lines = append(lines,
			`error: health check failed: column "gift_wrap" does not exist`,
			"rolled back to the previous release")
		return c.fail(1, 8*time.Second, lines...)
	}
	return c.succeed(6*time.Second, append(lines, "health check passed, back in the load balancer")...)
}

func simulateTableLoad(c *SimulatedProgramCall) ProgramResult {
	const reading = "reading /srv/export/orders.csv"
	if c.isInPastPeriod(5*day, day) {
		return c.fail(3, 2*time.Minute, reading,
			`ERROR: duplicate key value violates unique constraint "orders_pkey"`)
	}
	return c.succeed(11*time.Minute, reading, fmt.Sprintf("%d orders loaded", c.randomBetween(41000, 52000)))
}

func simulateObjectStoreMove(c *SimulatedProgramCall) ProgramResult {
	return c.succeed(20*time.Minute, progressLines("%d of %d files moved", 600, 60000)...)
}

func simulateTLSRenewal(c *SimulatedProgramCall) ProgramResult {
	daysLeft := 89 - c.Time.YearDay()%60
	return c.succeed(3*time.Second, fmt.Sprintf("%s is valid for %d more days", c.firstArg(), daysLeft))
}

// simulateKernelCheck asks for a reboot only in the sample history, because the running demo's machines can't boot.
func simulateKernelCheck(c *SimulatedProgramCall) ProgramResult {
	if c.timeBeforeDemoStart() > 0 {
		return c.succeed(time.Second, "a new kernel is installed")
	}
	return c.fail(1, time.Second, "the newest kernel is already running")
}

func simulatePackageUpgrade(c *SimulatedProgramCall) ProgramResult {
	const reading = "Reading package lists..."
	if c.Machine == "web-04" && c.firstArg() == "--security" && c.isInPastPeriod(4*day, day) {
		return c.fail(100, 5*time.Second, reading,
			"E: Could not get lock /var/lib/dpkg/lock-frontend. It is held by process 2817 (apt-get)")
	}
	return c.succeed(40*time.Second, reading,
		fmt.Sprintf("%d upgraded, 0 newly installed, 0 to remove and 0 not upgraded.", c.Time.YearDay()%5))
}

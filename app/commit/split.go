package commit

import "github.com/syscollective/saltpeter/internal/model"

// maxPartBytes limits the size of each part that Split makes from a list. A part must fit into a 256 KiB Raft log
// entry, together with the other fields of its command.
const maxPartBytes = 200 << 10

// Split divides a list into consecutive parts that each fit into one command. The size function returns an element's
// size in bytes. An element that is too large by itself gets its own part.
func Split[T any](list []T, size func(T) int) [][]T {
	var parts [][]T
	start, partSize := 0, 0
	for i, v := range list {
		elementSize := size(v)
		if i > start && partSize+elementSize > maxPartBytes {
			parts = append(parts, list[start:i])
			start = i
			partSize = 0
		}
		partSize += elementSize
	}
	if start < len(list) {
		parts = append(parts, list[start:])
	}
	return parts
}

// The following functions are size functions for Split. Each estimates how many bytes an element takes in a command.
// The numbers allow for the element's fixed-size fields and for the overhead of the CBOR encoding.

func estimateUint64Size(uint64) int                       { return 9 }
func estimateStringSize(s string) int                     { return len(s) + 3 }
func estimateDefinitionSize(encoded []byte) int           { return len(encoded) + 8 }
func estimateJobDigestSize(job model.JobDigest) int       { return len(job.Name) + 40 }
func estimateClaimSize(c model.Claim) int                 { return len(c.Job) + 80 }
func estimateMachineSize(m model.ResolvedMachine) int     { return len(m.Machine) + 8 }
func estimateTargetEndSize(e model.TargetEnd) int         { return len(e.Text) + 24 }
func estimateMaintenanceEntrySize(e maintenanceEntry) int { return len(e.name) + 4 }

func estimateReportSize(report model.Report) int {
	n := 80
	for i := range report.Updates {
		n += 80 + len(report.Updates[i].Data) + len(report.Updates[i].Text)
	}
	return n
}

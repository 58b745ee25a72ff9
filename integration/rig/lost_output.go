package rig

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// lostFile is a copy of an output file that the test deleted from all nodes.
//
// The checker finds out whose output was in the file by searching it for the expected bytes, without parsing it. That
// works because each command writes unique output, which is stored unchanged in chunks of at least fingerprintLen
// bytes.
type lostFile struct {
	deletedAt time.Time
	data      []byte
	offsets   map[uint64]int // position in data of each sequence of fingerprintLen bytes
}

// fingerprintLen is the number of consecutive bytes that are enough to identify a position in an output.
const fingerprintLen = 8

// RecordLostOutput records the contents of an output file that the test deletes from all nodes.
func (h *History) RecordLostOutput(data []byte) {
	file := &lostFile{deletedAt: time.Now(), data: data, offsets: make(map[uint64]int, len(data))}
	for i := range max(0, len(data)-fingerprintLen+1) {
		file.offsets[binary.LittleEndian.Uint64(data[i:])] = i
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lostFiles = append(h.lostFiles, file)
}

// HasLostOutput reports whether the test deleted any output from all nodes.
func (h *History) HasLostOutput() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.lostFiles) > 0
}

// countContained returns how many bytes of the given command output are found in the deleted file.
func (f *lostFile) countContained(output []byte) (n int) {
	for i := 0; i+fingerprintLen <= len(output); {
		offset, ok := f.offsets[binary.LittleEndian.Uint64(output[i:])]
		if !ok {
			i++
			continue
		}
		matched := commonPrefixLen(f.data[offset:], output[i:])
		n, i = n+matched, i+matched
	}
	return n
}

// countDeletedBytes returns the number of bytes of a target's output that the test deleted from all nodes. size is the
// length of the complete output.
func (e *Evidence) countDeletedBytes(run *Run, key TargetKey, size int) (n int) {
	for _, file := range e.history.lostFiles {
		if !run.Claimed.After(file.deletedAt) {
			n += file.countContained(ExpectedOutput(key.Instance, key.Machine, size))
		}
	}
	return n
}

// collectGaps records two numbers for each output that was part of a deleted file: how many of its bytes the test
// deleted (e.deletedBytes), and how many the API reports as missing (e.gapBytes).
func (c *Cluster) collectGaps(ctx context.Context, e *Evidence) error {
	if len(e.history.lostFiles) == 0 {
		return nil
	}
	sizes := make(map[string]int)
	for _, job := range e.jobs {
		sizes[job.Name] = job.OutputBytes
	}
	e.deletedBytes = make(map[TargetKey]int)
	e.gapBytes = make(map[TargetKey]int)
	for i := range e.runs {
		run := &e.runs[i]
		for _, target := range e.Targets[run.ID] {
			key := TargetKey{run.ID, target.Machine}
			if deleted := e.countDeletedBytes(run, key, sizes[run.Job]); deleted > 0 {
				e.deletedBytes[key] = deleted
				var err error
				if e.gapBytes[key], err = c.fetchGapBytes(ctx, key); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// fetchGapBytes returns the number of bytes that the API reports as missing from a target's output.
func (c *Cluster) fetchGapBytes(ctx context.Context, key TargetKey) (n int, err error) {
	var chunk struct {
		Gaps []struct {
			Bytes int `json:"bytes"`
		} `json:"gaps"`
	}
	b, err := c.requestAnyNode(ctx, http.MethodGet,
		"/runs/"+url.PathEscape(key.Instance)+"/machines/"+key.Machine+"/output?limit=1", nil, nil)
	if err == nil {
		err = json.Unmarshal(b, &chunk)
	}
	if err != nil {
		return 0, fmt.Errorf("read the gaps of %s on %s: %w", key.Instance, key.Machine, err)
	}
	for _, gap := range chunk.Gaps {
		n += gap.Bytes
	}
	return n, nil
}

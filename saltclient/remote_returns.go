package saltclient

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
)

const (
	// returnsPageBytes is how many bytes of minion results go into one response between nodes. A frame of the cluster
	// connection holds twice as much.
	returnsPageBytes = 512 << 10
	// returnOverheadBytes is the maximum size of an encoded minion result, not counting its strings.
	returnOverheadBytes = 128
)

// Returns implements Master. It fetches large results in several pages.
func (r *RemoteMaster) Returns(
	ctx context.Context, id saltpeter.LaunchID, minions []string, outputLimit int,
) ([]Return, error) {
	var returns []Return
	req := &remoteRequest{Kind: kindReturns, ID: id, Minions: sortUnique(slices.Clone(minions)), Output: outputLimit}
	for {
		resp, err := r.roundTrip(ctx, req)
		var last *Return // its output may continue on this page
		if n := len(returns); n > 0 {
			last = &returns[n-1]
			returns = returns[:n-1]
		}
		if err != nil {
			return returns, err
		}
		// If the minion differs, the other node has evicted the incomplete return, so it is dropped.
		if last != nil && len(resp.Returns) > 0 && resp.Returns[0].Minion == last.Minion {
			resp.Returns[0] = last.appendOutput(&resp.Returns[0])
		}
		returns = append(returns, resp.Returns...)
		if !resp.More || len(returns) == 0 {
			return returns, nil
		}
		last = &returns[len(returns)-1]
		index, _ := slices.BinarySearch(req.Minions, last.Minion)
		req.Minions = req.Minions[index:]
		req.Offset = last.outputSize()
	}
}

// pageOfReturns returns as many minion results as fit into one response, and reports whether more remain. One result's
// output can span several pages. offset is the number of output bytes already sent for returns[0].
func pageOfReturns(returns []Return, offset int) (page []Return, more bool) {
	remaining := returnsPageBytes
	for i := range returns {
		r := returns[i].sliceOutput(offset, remaining)
		page = append(page, r)
		remaining -= r.totalSize() + returnOverheadBytes
		if remaining <= 0 {
			return page, i+1 < len(returns) || offset+r.outputSize() < returns[i].outputSize()
		}
		offset = 0
	}
	return page, false
}

// outputFields returns pointers to r's output strings. Their order must not change, because nodes rely on it when they
// transfer output in pages.
func (r *Return) outputFields() []*string { return []*string{&r.Stdout, &r.Stderr, &r.Refused} }

// outputSize returns the total length of r's output strings, in bytes.
func (r *Return) outputSize() (n int) {
	for _, field := range r.outputFields() {
		n += len(*field)
	}
	return n
}

// sliceOutput returns a copy of r with at most maxBytes of output, starting at offset. It treats the output strings as
// one concatenated string.
func (r Return) sliceOutput(offset, maxBytes int) Return {
	for _, field := range r.outputFields() {
		skip := min(offset, len(*field))
		size := min(maxBytes, len(*field)-skip)
		*field = (*field)[skip : skip+size]
		offset -= skip
		maxBytes -= size
	}
	return r
}

// appendOutput joins two pages of one minion's result. It returns a copy of r in which each output string has the
// corresponding string of the next page appended.
func (r Return) appendOutput(next *Return) Return {
	for i, field := range r.outputFields() {
		*field += *next.outputFields()[i]
	}
	return r
}

package api

// Page is one page of a list response. NextCursor requests the next page, and is empty on the last one.
type Page[T any] struct {
	Items      []T    `json:"items"`
	NextCursor string `json:"next_cursor"`
	Index      uint64 `json:"index"` // log index of the replicated state that was read
	// Notes explains why the filters may have found less than expected. It is set only in lists of jobs, runs, skips
	// and planned starts. It is never set for a long poll, a request that waits for a change.
	Notes *FilterNotes `json:"notes,omitempty"`
}

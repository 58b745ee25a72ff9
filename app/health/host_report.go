package health

// HostReport is a node's report on its own health. Its CBOR keys are numbers, so that later versions can add fields.
type HostReport struct {
	// DiskFree and DiskAll are the free and total bytes of the data directory's file system.
	DiskFree uint64 `cbor:"1,keyasint"`
	DiskAll  uint64 `cbor:"2,keyasint"`
	// Missing is the number of segments that the node still has to fetch.
	Missing int `cbor:"3,keyasint,omitempty"`
	// Errors is the number of errors in the node's configuration files.
	Errors int `cbor:"4,keyasint,omitempty"`
	// Faults describes each of the node's current failures.
	Faults []string `cbor:"5,keyasint,omitempty"`
	// Wrappers is the number of wrapper connections.
	Wrappers int `cbor:"6,keyasint,omitempty"`
	// Leads is set only by the leader.
	Leads *LeaderStats `cbor:"7,keyasint,omitempty"`
	// Damaged describes the segments that can't be read and that no other node has a copy of.
	Damaged string `cbor:"8,keyasint,omitempty"`
	// Zones is the version of the node's time zone data. It is empty for older versions, which use the host's data.
	Zones string `cbor:"9,keyasint,omitempty"`

	// Trip is the longest round trip to another node, in milliseconds. It is measured only while the node is the
	// leader.
	Trip int64 `cbor:"10,keyasint,omitempty"`
	// Slow is the node's raft_multiplier.
	Slow int `cbor:"11,keyasint,omitempty"`
	// Elections is the number of leaders in the last ten minutes.
	Elections int `cbor:"12,keyasint,omitempty"`

	// OutputRoom is how many bytes of output the node's disk can hold, or 0 if that is unknown.
	OutputRoom uint64 `cbor:"13,keyasint,omitempty"`

	// Certificate describes a problem with the API's TLS certificate, if there is one.
	Certificate string `cbor:"14,keyasint,omitempty"`
	// NoTLS is set if clients already reject that certificate.
	NoTLS bool `cbor:"15,keyasint,omitempty"`
}

// LeaderStats is the part of a health report that only the leader can provide.
type LeaderStats struct {
	Millis  int64  `cbor:"1,keyasint"`           // how long the node has been the leader
	Next    int64  `cbor:"2,keyasint,omitempty"` // next tick, or 0 if there is none
	NextJob string `cbor:"3,keyasint,omitempty"`
	Claims  int    `cbor:"4,keyasint,omitempty"` // number of claims that Lag is based on
	Lag     int64  `cbor:"5,keyasint,omitempty"` // 99th percentile of the claim lag, in ms
}

// Package failover tests Saltpeter's main guarantee with the real binaries: when the leader is killed, no start is lost
// or duplicated. It needs only Go, so it is part of "make test". Package crash checks the same at every named crash
// point.
package failover

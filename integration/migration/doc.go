// Package migration tests the switch from the Python Saltpeter to this implementation and back, using the real Python
// Saltpeter.
package migration

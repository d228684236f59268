//go:build !linux

package counts

// Begin counts nothing on this system.
func Begin(...int) (end func() Counts) { return func() Counts { return Counts{} } }

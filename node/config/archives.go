package config

// Archives returns the URLs of all archive destinations.
func (c Config) Archives() []string {
	if c.Archive == "" {
		return nil
	}
	return append([]string{c.Archive}, c.ArchiveAlso...)
}

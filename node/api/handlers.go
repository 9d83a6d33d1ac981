package api

// Reached is the response to a wait request. It identifies the awaited commit, which is now visible.
type Reached struct {
	Bookmark string `json:"bookmark"`
	TXID     string `json:"txid"`
}

// Switched is the response to a switchover.
type Switched struct {
	Primary string `json:"primary"`
	Epoch   uint64 `json:"epoch"`
}

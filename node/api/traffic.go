package api

// ProxyTraffic counts the requests that one proxy has received in the last five minutes, whichever node has served them.
type ProxyTraffic struct {
	Node         string `json:"node"`
	Listen       string `json:"listen"`        // the address on which the proxy listens
	Succeeded    int64  `json:"succeeded"`     // an application responded with a status below 500
	ServerErrors int64  `json:"server_errors"` // an application responded with a 5xx status
	Failed       int64  `json:"failed"`        // the proxy responded with a 5xx status of its own
	// Held counts the requests that have had to wait for an application. Each also counts in another field once it has a response.
	Held int64 `json:"held"`
}

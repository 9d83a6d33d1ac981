package daemon

// assembleParts gives the types of this package their dependencies, once [Node.assemble] has created those.
func (n *Node) assembleParts() {
	n.hooks = hookQueue{cfg: &n.cfg, log: n.log, cluster: n.cluster, databases: n.databases, app: n.app, proxies: n.proxies,
		shared: n.shared, handover: &n.handover, others: n.others, gateFacts: n.gateFacts}
}

{{part "nginx"}}

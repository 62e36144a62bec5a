auth: { token: plantedoverride }

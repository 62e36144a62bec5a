auth: { password: plantedvalue }

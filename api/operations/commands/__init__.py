"""Translation between API requests and exchange commands.

`trading` and `admin` build commands, and `contract_choice` resolves product codes in orders. `results`,
`order_results` and `admin_results` build responses from the events of applied commands.
"""

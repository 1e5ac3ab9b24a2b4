class InsufficientFunds(Exception):
    """Raised when a withdrawal exceeds the balance."""
class Account:
    count = 0
    def __init__(self, owner, balance=0):
        self.owner, self._balance = owner, balance
        Account.count += 1
    @property
    def balance(self):
        return self._balance
    def withdraw(self, amount):
        if amount > self._balance:
            raise InsufficientFunds(f"{self.owner} has only {self._balance}")
        self._balance -= amount
    def __repr__(self):
        return f"Account({self.owner!r}, {self._balance})"
account = Account("Ada", 100)
account.withdraw(30)
print(account, Account.count, account.balance)
account.withdraw(100)

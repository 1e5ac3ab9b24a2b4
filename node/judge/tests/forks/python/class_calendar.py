import calendar, datetime, locale, time
day = datetime.date(2024, 2, 29)
print(day.strftime("%A %d %B %Y"), day + datetime.timedelta(days=365), calendar.monthrange(2024, 2))
print(datetime.datetime(2024, 1, 1, tzinfo=datetime.timezone.utc).isoformat(), time.tzname, locale.getlocale())
print(datetime.datetime.strptime("2024-05-06", "%Y-%m-%d").weekday())
print(calendar.month(2024, 2))
